// @ts-check
// The program behind `npm run simulate`: runs seeds of the deterministic simulation, and ends with the line
// "N passed, N failed". docs/internals/determinism.md explains it.
import { availableParallelism } from 'node:os'
import { parseArgs } from 'node:util'
import { buildFaultsAddon } from './build-faults.mjs'
import { races } from './mutants/races.mjs'
import { fail } from './run.mjs'
import { bundleSimulation } from './simulation/bundle.mjs'
import { runSeeds } from './simulation/runs.mjs'

/** @import { Run } from './simulation/runs.mjs' */

const USAGE = `Usage: npm run simulate -- [options]

  --seeds N, or N-M  the seeds to run; 1-300 by default
  --mode NAME        embedded, connected or nodes; by default the seed decides
  --workload NAME    one of those in docs/internals/determinism.md; by default the seed decides
  --trace            print every step
  --twice            run each seed twice, and fail if its steps differ
  --mutant NAME      put back a fault from scripts/mutants/races.mjs, by default in its mode and workload
  --processes N      how many seeds run at a time; one for each core by default`

function readOptions() {
  const [text, flag] = /** @type {const} */ ([{ type: 'string' }, { type: 'boolean' }])
  const texts = { seeds: text, mode: text, workload: text, mutant: text, processes: text }
  try {
    return parseArgs({ options: { ...texts, trace: flag, twice: flag, help: flag } }).values
  } catch (error) {
    return fail(`${/** @type {Error} */ (error).message}\n\n${USAGE}`)
  }
}

/** @param {string} text */
function seedsOf(text) {
  const [, first, last = first] = /^(\d{1,9})(?:-(\d{1,9}))?$/.exec(text) ?? []
  const length = Number(last) - Number(first) + 1
  if (!(length > 0 && length <= 1e6))
    fail(`--seeds takes a number, or a range of up to a million such as 1-300, not "${text}".`)
  return Array.from({ length }, (_, nth) => Number(first) + nth)
}

/** @param {Run} run */
function problemOf({ violation, differs }) {
  if (violation === undefined) return differs ? 'a second run takes other steps' : undefined
  return `${violation.kind}, at ${Math.round(violation.at)} ms: ${violation.detail.slice(0, 300)}`
}

/** @param {readonly Run[]} runs */
function printSpeeds(runs) {
  for (const mode of new Set(runs.map((run) => run.mode))) {
    const own = runs.filter((run) => run.mode === mode)
    const mean = (/** @type {'steps' | 'seconds'} */ name) =>
      own.reduce((sum, run) => sum + run[name], 0) / own.length
    const [steps, speed] = [mean('steps'), 60 / mean('seconds')].map(Math.round)
    console.log(`${mode}: ${own.length} runs of ${steps} steps, ${speed} in a processor minute`)
  }
}

const options = readOptions()
if (options.help) {
  console.log(USAGE)
  process.exit()
}
const { trace = false, twice = false } = options
const seeds = seedsOf(options.seeds ?? '1-300')
const processes = Number(options.processes ?? (trace ? 1 : availableParallelism()))
if (!(Number.isInteger(processes) && processes > 0)) fail('--processes takes a positive integer.')
const mutant = races.find(({ name }) => name === options.mutant)
if (options.mutant !== undefined && mutant === undefined)
  fail(`The mutants are ${races.map(({ name }) => name).join(', ')}.`)
const { mode = mutant?.mode, workload = mutant?.workload } = options
if (process.platform !== 'linux') fail('The deterministic simulation needs Linux.')

// A reader such as `head` may stop early.
process.stdout.on('error', () => process.exit(1))
process.env.TETRALOG_FAULTS_ADDON ??= await buildFaultsAddon()
/** @type {Run[]} */
const runs = []
const request = { seeds, mode, workload, trace, twice }
await runSeeds(await bundleSimulation(mutant), request, processes, (run) => {
  if (trace) console.log(run.trace.splice(0).join('\n'))
  runs.push(run)
  const problem = problemOf(run)
  if (problem !== undefined)
    console.log(`Seed ${run.seed} (${run.workload}, ${run.mode}) has failed: ${problem}`)
  return false
}).catch((error) => console.log(error.message))
printSpeeds(runs)
const passed = runs.filter((run) => problemOf(run) === undefined).length
console.log(`${passed} passed, ${seeds.length - passed} failed`)
process.exitCode = passed === seeds.length ? 0 : 1
