// @ts-check
// Paths and helpers for starting commands, shared by all scripts.
import { spawn } from 'node:child_process'
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { constants, setPriority } from 'node:os'
import { dirname, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'

export const root = fileURLToPath(new URL('..', import.meta.url))

/** The folder that Cargo builds in. */
export const targetFolder = resolve(root, process.env.CARGO_TARGET_DIR ?? 'target')

/**
 * Returns the path of a stress test's results, in a folder that git ignores.
 *
 * @param {string} name
 */
export const resultsFile = (name) => resolve(root, 'stress-results', `${name}.json`)

/** @type {(path: string, results: unknown) => void} */
export function writeResults(path, results) {
  mkdirSync(dirname(path), { recursive: true })
  writeFileSync(path, `${JSON.stringify(results, null, 2)}\n`)
}

/**
 * On Windows, npm and the commands of its packages are batch files, which only a shell can start.
 *
 * @param {string} command
 */
const isBatchFile = (command) =>
  process.platform === 'win32' && /^np[mx]$|node_modules\/\.bin\//.test(command)

/**
 * Prints a message and exits with code 1.
 *
 * @param {string} sentence
 * @returns {never}
 */
export function fail(sentence) {
  console.error(sentence)
  process.exit(1)
}

/**
 * The path of a command that a development dependency provides.
 *
 * @param {string} name
 */
export function localCommand(name) {
  const path = `${root}node_modules/.bin/${name}`
  if (!existsSync(path)) fail(`${name} is not installed: run "npm ci" first.`)
  return path
}

/**
 * @typedef {object} RunOptions
 * @property {(line: string) => void} [onLine] Receives each line of the standard output.
 * @property {boolean} [showsOnlyFailure] Holds all output back, and prints it only if the command fails.
 * @property {boolean} [isInBackground] Runs the command at the lowest priority.
 * @property {NodeJS.ProcessEnv} [env]
 */

/**
 * Runs a command at the root of the project, and resolves with its exit code.
 *
 * @param {string} command
 * @param {readonly string[]} args
 * @param {RunOptions} options
 * @returns {Promise<number>}
 */
export function run(command, args, { onLine, showsOnlyFailure, isInBackground, env } = {}) {
  return new Promise((resolve) => {
    const errors = showsOnlyFailure ? 'pipe' : 'inherit'
    const shell = isBatchFile(command)
    /** @param {string} word */
    const quoted = (word) => (shell && /[^\w.=/-]/.test(word) ? `"${word}"` : word)
    const child = spawn(quoted(command), args.map(quoted), {
      cwd: root,
      env: { ...process.env, ...env },
      stdio: ['ignore', onLine ? 'pipe' : errors, errors],
      shell,
    })
    if (isInBackground && child.pid) setPriority(child.pid, constants.priority.PRIORITY_LOW)
    let held = ''
    /** @param {string} text */
    const show = (text) => {
      if (showsOnlyFailure) held += text
      else process.stdout.write(text)
    }
    if (onLine && child.stdout) readLines(child.stdout, onLine)
    child.stdout?.setEncoding('utf8').on('data', show)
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
