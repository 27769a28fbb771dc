// @ts-check
// Stores and folders for checks, which are closed and removed when the check ends.
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Store } from 'tetralog'

/** @typedef {Record<string, () => Promise<void>>} Checks The name of each is a claim. */

/** @type {Store[]} */
const stores = []
/** @type {string[]} */
const folders = []

/**
 * Prints a line at once, so that it is there if the process is killed next.
 *
 * @param {string} line
 */
export function say(line) {
  writeSync(1, `${line}\n`)
}

/** Gives the path of a folder that is not there yet. */
export function newPath(name = 'store') {
  const folder = mkdtempSync(join(tmpdir(), 'tetralog-drill-'))
  folders.push(folder)
  return join(folder, name)
}

/**
 * @param {string} path
 * @param {import('tetralog').StoreOptions} [options]
 */
export async function open(path, options) {
  const store = await Store.open(path, options)
  stores.push(store)
  return store
}

export async function cleanUp() {
  await Promise.allSettled(stores.splice(0).map((store) => store.close()))
  for (const folder of folders.splice(0)) rmSync(folder, { recursive: true, force: true })
}

/** The text that gives payloads their size. */
export const PADDING = 'x'.repeat(300)

/**
 * Appends events in turns to the entities e:0 to e:9. The payload of each is `{ n, padding }`.
 *
 * @param {Store} store
 * @param {number} count A multiple of 500.
 */
export async function fill(store, count, padding = PADDING) {
  for (let first = 0; first < count; first += 500) {
    const numbers = Array.from({ length: 500 }, (_, nth) => first + nth)
    await store.append(
      numbers.map((n) => ({ entity: `e:${n % 10}`, fact: 'filled', payload: { n, padding } })),
    )
  }
}

/**
 * Gives what a call reads, or undefined if that is gone: an open store removes files and folders at any time.
 *
 * @template T
 * @param {() => T} read
 */
function unlessGone(read) {
  try {
    return read()
  } catch (error) {
    if (/** @type {NodeJS.ErrnoException} */ (error).code === 'ENOENT') return undefined
    throw error
  }
}

/**
 * Gives the paths of all files below a folder.
 *
 * @param {string} folder
 * @returns {string[]}
 */
export function filesIn(folder) {
  const entries = unlessGone(() => readdirSync(folder, { withFileTypes: true })) ?? []
  return entries.flatMap((entry) => {
    const path = join(folder, entry.name)
    return entry.isDirectory() ? filesIn(path) : [path]
  })
}

/**
 * Gives the paths of the files below a folder that have a text.
 *
 * @param {string} folder
 * @param {string} text
 */
export function filesWith(folder, text) {
  return filesIn(folder).filter((path) => unlessGone(() => readFileSync(path))?.includes(text))
}
