// @ts-check
import { spawn } from 'node:child_process'
import { existsSync } from 'node:fs'
import { constants, setPriority } from 'node:os'
import { resolve } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'

export const root = fileURLToPath(new URL('..', import.meta.url))

/** The folder that Cargo builds in. */
export const targetFolder = resolve(root, process.env.CARGO_TARGET_DIR ?? 'target')

/**
 * Whether a module is the program that was started.
 *
 * @param {string} url
 */
export const isMain = (url) => url === pathToFileURL(process.argv[1] ?? '').href

/** There, the commands of packages are batch files, which only a shell starts. */
const isWindows = process.platform === 'win32'

/**
 * Prints one sentence and ends the process as failed.
 *
 * @param {string} sentence
 * @returns {never}
 */
export function fail(sentence) {
  console.error(sentence)
  process.exit(1)
}

/**
 * The path of a command that a development dependency brings along.
 *
 * @param {string} name
 */
export function localCommand(name) {
  const path = `${root}node_modules/.bin/${name}`
  if (!existsSync(path)) fail(`${name} is not installed: run "npm ci" first.`)
  return path
}

/**
 * Runs a command at the root of the project, and resolves with its exit code. Its output is shown, unless `isQuiet` leaves
 * it to `onLine` alone. With `showsOnlyFailure` all of it is held back, and shown if the command fails. One that `isInBackground`
 * gets only the processor time that others leave.
 *
 * @param {string} command
 * @param {readonly string[]} args
 * @param {{ onLine?: (line: string) => void, isQuiet?: boolean, showsOnlyFailure?: boolean, isInBackground?: boolean, env?: NodeJS.ProcessEnv }} options
 * @returns {Promise<number>}
 */
export function run(
  command,
  args,
  { onLine, isQuiet, showsOnlyFailure, isInBackground, env } = {},
) {
  return new Promise((resolve) => {
    const errors = showsOnlyFailure ? 'pipe' : 'inherit'
    const child = spawn(isWindows ? `"${command}"` : command, args, {
      cwd: root,
      env: { ...process.env, ...env },
      stdio: ['ignore', onLine ? 'pipe' : errors, errors],
      shell: isWindows,
    })
    if (isInBackground && child.pid) setPriority(child.pid, constants.priority.PRIORITY_LOW)
    let held = ''
    /** @param {string} text */
    const show = (text) => {
      if (showsOnlyFailure) held += text
      else process.stdout.write(text)
    }
    if (onLine && child.stdout) readLines(child.stdout, onLine)
    if (!isQuiet) child.stdout?.setEncoding('utf8').on('data', show)
    child.stderr?.setEncoding('utf8').on('data', show)
    child.on('error', (error) => {
      console.error(`${command} could not be started: ${error.message}`)
      resolve(1)
    })
    child.on('close', (code, signal) => {
      if (code !== 0) process.stdout.write(held)
      if (signal) console.error(`${command} was ended by ${signal}.`)
      resolve(code ?? 1)
    })
  })
}

/** @type {(stream: import('node:stream').Readable, onLine: (line: string) => void) => void} */
function readLines(stream, onLine) {
  let rest = ''
  stream.setEncoding('utf8')
  stream.on('data', (text) => {
    const lines = (rest + text).split('\n')
    rest = lines.pop() ?? ''
    for (const line of lines) onLine(line)
  })
  stream.on('end', () => {
    if (rest !== '') onLine(rest)
  })
}
