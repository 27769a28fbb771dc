// @ts-check
// Detects outdated builds. The addon and dist/ each contain a mark with the hash of their sources, so that tests and
// packages never use a build of older code.
import { createHash } from 'node:crypto'
import { existsSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { root } from './run.mjs'

const ADDON = [
  ...['Cargo.toml', 'Cargo.lock', 'crates/core/Cargo.toml', 'crates/core/src'],
  ...['crates/node/Cargo.toml', 'crates/node/build.rs', 'crates/node/src'],
]
const DIST = [
  'tsconfig.json',
  'scripts/commonjs-types.mjs',
  'scripts/rolldown.config.mjs',
  'scripts/shipped.mjs',
  'package-lock.json',
  'index.ts',
  'src',
  'examples',
  'benchmark',
  '__test__/helpers/journal-servers.ts',
  '__test__/helpers/relay.ts',
  '__test__/cluster/real',
]
/** Subfolders that contain no sources. */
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
 * Returns the mark of an addon that is built from the current sources.
 *
 * @param {Profile} profile
 */
export const addonMark = (profile) => `${markOf(ADDON)}-${profile}`

/** Returns the file names of the addons in the project's root. */
export const addons = () => readdirSync(root).filter((name) => /^tetralog\..+\.node$/.test(name))

/**
 * Whether an addon exists, and was built from the current sources with one of these profiles.
 *
 * @param {string} addon Its path, which may be relative to the project's root.
 * @param {readonly Profile[]} profiles
 */
export function isAddonCurrent(addon, profiles) {
  const path = resolve(root, addon)
  if (!existsSync(path)) return false
  const file = readFileSync(path)
  return profiles.some((profile) => file.includes(addonMark(profile)))
}

/** Whether dist/ was built from the current sources. */
export function isDistCurrent() {
  return existsSync(DIST_MARK) && readFileSync(DIST_MARK, 'utf8') === markOf(DIST)
}

export function markDist() {
  writeFileSync(DIST_MARK, markOf(DIST))
}
