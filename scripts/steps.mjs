// @ts-check
// The steps of the test commands and of CI. Each is one command, and prints one line with its result and its times.
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fail, run } from './run.mjs'
import { Totals } from './totals.mjs'

/** A folder for this run, which is removed at its end. */
export const scratch = mkdtempSync(join(tmpdir(), 'tetralog-steps-'))
process.on('exit', () => rmSync(scratch, { recursive: true, force: true }))
process.on('SIGINT', () => process.exit(130))

/** Node.js cannot tell the processor time of a child, but a POSIX shell can. */
const HAS_SHELL = process.platform !== 'win32'
const TIMED = '"$@"; code=$?; times >"$0"; exit $code'
/** A step's output is held back, so this reminder is what identifies one that hangs. */
const REMINDER_MINUTES = 10

const FAILED = 'Failed: '

const totals = new Totals()
/** @type {string[]} */
const failed = []
let started = 0
let processorSeconds = 0

/**
 * Returns the sum of the times that a shell's `times` has written to a file.
 *
 * @param {string} path
 */
function secondsIn(path) {
  const times = readFileSync(path, { encoding: 'utf8', flag: 'a+' }).matchAll(/(\d+)m([\d.]+)s/g)
  return [...times].reduce((sum, [, minutes, rest]) => sum + 60 * Number(minutes) + Number(rest), 0)
}

/** @type {(since: number, seconds: number) => string} */
const timesOf = (since, seconds) =>
  `(${Math.round((performance.now() - since) / 1000)} s wall${HAS_SHELL ? `, ${Math.round(seconds)} s processor` : ''})`

/**
 * @typedef {object} StepOptions
 * @property {(totals: Totals) => void} [count] Adds the tests that the command has run. Without it, only a failure counts.
 * @property {(totals: Totals, line: string) => void} [countLine] The same for each line of its output.
 * @property {string} [advice] What to do if it fails.
 */

/**
 * Runs a command as a step, and resolves with whether it has passed. By default, its output is printed only if it fails.
 *
 * @param {string} title
 * @param {readonly string[]} command
 * @param {StepOptions & import('./run.mjs').RunOptions} options
 */
export async function step(title, command, { count, countLine, advice, ...options } = {}) {
  const [since, timesFile] = [performance.now(), join(scratch, `times-${started++}`)]
  const own = new Totals()
  const reminder = setInterval(console.log, REMINDER_MINUTES * 60_000, `${title}: still running.`)
  const [program = '', ...args] = HAS_SHELL ? ['sh', '-c', TIMED, timesFile, ...command] : command
  const code = await run(program, args, {
    showsOnlyFailure: true,
    ...(countLine && { onLine: (line) => countLine(own, line) }),
    ...options,
  })
  clearInterval(reminder)
  count?.(own)
  const hasTests = Boolean(count ?? countLine)
  if (hasTests) own.settle(title, code)
  else if (code !== 0) own.failed = 1
  const seconds = secondsIn(timesFile)
  const hasPassed = own.failed === 0
  const result = hasTests ? own : hasPassed ? 'ok' : 'FAILED'
  console.log(`== ${title}: ${result} ${timesOf(since, seconds)}`)
  processorSeconds += seconds
  totals.add(own)
  if (!hasPassed) failed.push(advice ? `${title}. ${advice}` : title, ...own.failures)
  return hasPassed
}

/**
 * Runs a step whose command prints its own totals, as its last line.
 *
 * @param {string} title
 * @param {readonly string[]} command
 * @param {import('./run.mjs').RunOptions} options
 */
export function stepWithTotals(title, command, options = {}) {
  let last = ''
  /** @type {string[]} */
  const failures = []
  return step(title, command, {
    ...options,
    onLine(line) {
      last = line
      if (line.startsWith(FAILED)) failures.push(line.slice(FAILED.length))
    },
    count(own) {
      own.addClosingLine(last)
      own.failures.push(...failures)
    },
  })
}

/**
 * Waits for all steps, even if one throws, and resolves with whether none has failed.
 *
 * @param {readonly (Promise<unknown> | false)[]} steps Each is false if it is not selected.
 */
export async function allOf(steps) {
  const selected = steps.filter((one) => one !== false)
  await Promise.allSettled(selected)
  return !(await Promise.all(selected)).includes(false)
}

/**
 * Runs steps in their order, a few at a time, and resolves with whether all have passed.
 *
 * @param {number} lanes
 * @param {readonly (() => Promise<boolean>)[]} steps
 */
export function inLanes(lanes, steps) {
  const waiting = steps.values()
  const lane = async () => {
    let hasPassed = true
    for (const start of waiting) hasPassed = (await start()) && hasPassed
    return hasPassed
  }
  return allOf(Array.from({ length: lanes }, lane))
}

/** @typedef {{ package: boolean, engine: boolean }} Parts */

/**
 * Returns which halves of the tests the arguments of a command select. Without any, they select both.
 *
 * @type {(command: string, words: readonly string[]) => Parts}
 */
export function partsOf(command, words) {
  const part = words.join(' ')
  if (!['', 'package', 'engine'].includes(part)) fail(`Usage: ${command} [package | engine]`)
  return { package: part !== 'engine', engine: part !== 'package' }
}

/**
 * Runs the steps of a program, repeats which of them have failed, and ends with the line "N passed, N failed".
 *
 * @param {() => Promise<unknown>} steps
 */
export async function runSteps(steps) {
  try {
    await steps()
  } catch (error) {
    totals.failed += 1
    failed.push(error instanceof Error ? error.message : String(error))
  }
  console.log(`== All steps ${timesOf(0, processorSeconds)}`)
  for (const title of failed) console.log(FAILED + title)
  console.log(`\n${totals}`)
  process.exitCode = totals.failed === 0 ? 0 : 1
}
