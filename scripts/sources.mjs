// @ts-check
// Tells what the addon and dist/ were built from. Both have a mark with the hash of their sources: a package must not be
// made of what an older state of the code has left.
import { createHash } from 'node:crypto'
import { existsSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { root } from './run.mjs'

const ADDON = [
  ...['Cargo.toml', 'Cargo.lock', 'crates/core/Cargo.toml', 'crates/core/src'],
  ...['crates/node/Cargo.toml', 'crates/node/build.rs', 'crates/node/src'],
]
const DIST = [
  'tsconfig.json',
  'scripts/rolldown.config.mjs',
  'index.ts',
  'src',
  'examples',
  'benchmark',
  '__test__/helpers/journal-servers.ts',
  '__test__/helpers/relay.ts',
  '__test__/cluster/real',
]
/** Folders among these that have no sources. */
const NO_SOURCES = /\/(node_modules|target|results)$/
const DIST_MARK = `${root}dist/built-from`

/** @type {(path: string) => string[]} */
function filesIn(path) {
  if (NO_SOURCES.test(path) || !existsSync(path)) return []
  if (!statSync(path).isDirectory()) return [path]
  const names = readdirSync(path).sort()
  return names.flatMap((name) => filesIn(`${path}/${name}`))
}

/** @param {readonly string[]} sources */
function markOf(sources) {
  const hash = createHash('sha256')
  for (const path of sources.flatMap((source) => filesIn(`${root}${source}`))) {
    const text = readFileSync(path)
    hash.update(`${path.slice(root.length)}\n${text.length}\n`).update(text)
  }
  return `tetralog-built-from-${hash.digest('hex')}`
}

/** @typedef {'quick' | 'release' | 'symbols'} Profile */

/**
 * Gives the mark that an addon of the sources that are here has.
 *
 * @param {Profile} profile
 */
export const addonMark = (profile) => `${markOf(ADDON)}-${profile}`

/** Gives the names of the addons that lie here. */
export const addons = () => readdirSync(root).filter((name) => /^tetralog\..+\.node$/.test(name))

/**
 * Whether an addon is there, of the sources that are here, and built in one of these ways.
 *
 * @param {string} name
 * @param {readonly Profile[]} profiles
 */
export function isAddonCurrent(name, profiles) {
  if (!existsSync(`${root}${name}`)) return false
  const file = readFileSync(`${root}${name}`)
  return profiles.some((profile) => file.includes(addonMark(profile)))
}

/** Whether dist/ is of the sources that are here. */
export function isDistCurrent() {
  return existsSync(DIST_MARK) && readFileSync(DIST_MARK, 'utf8') === markOf(DIST)
}

export function markDist() {
  writeFileSync(DIST_MARK, markOf(DIST))
}
