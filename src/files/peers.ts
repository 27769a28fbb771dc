// Loads optional peer dependencies. package.json accepts every version of them, because npm would otherwise refuse to
// install Tetralog beside another one, even for a program that never uses it. So the versions are checked here.
import { existsSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { requireInstalled } from './installed.js'

/** The oldest supported version of each package. Later ones are supported if they have the same major version. */
type OldestVersions = Readonly<Record<string, `${number}.${number}.${number}`>>

const majorOf = (version: string): number => Number.parseInt(version, 10)

function isSupported(version: string, oldest: string): boolean {
  const [, minor = 0, patch = 0] = version.split('.').map((part) => Number.parseInt(part, 10))
  const [, oldestMinor = 0, oldestPatch = 0] = oldest.split('.').map(Number)
  return majorOf(version) === majorOf(oldest) && (minor - oldestMinor || patch - oldestPatch) >= 0
}

/** Returns undefined if the package is not installed, as in a bundle that contains it. */
function installedVersion(name: string): string | undefined {
  let load: NodeJS.Require
  let path: string
  try {
    load = requireInstalled(name, 'is missing')
    path = load.resolve(name)
  } catch {
    return undefined
  }
  // Not every package exports its manifest.
  for (; path !== dirname(path); path = dirname(path)) {
    const file = join(dirname(path), 'package.json')
    if (!existsSync(file)) continue
    const manifest = load(file) as { name?: string; version?: string }
    if (manifest.name === name) return manifest.version
  }
  return undefined
}

/** Returns the result of `load`, or throws an `ERR_DEPENDENCY` that says what to install for `feature`. */
export function loadPeers<T>(feature: string, versions: OldestVersions, load: () => T): T {
  const peers = Object.entries(versions)
  const refusal = (problem: string, options?: ErrorOptions): Error => {
    const packages = peers.map(([name, oldest]) => `${name}@${majorOf(oldest)}`).join(' ')
    const advice = `run 'npm install ${packages}' where tetralog is installed, with --global if it is installed globally`
    const error = new Error(`${feature} needs ${problem}: ${advice}.`, options)
    return Object.assign(error, { code: 'ERR_DEPENDENCY' })
  }
  const missing: string[] = []
  for (const [name, oldest] of peers) {
    const version = installedVersion(name)
    if (version === undefined) missing.push(name)
    else if (!isSupported(version, oldest))
      throw refusal(`${name} ${oldest} or a later ${majorOf(oldest)}, but ${version} is installed`)
  }
  try {
    return load()
  } catch (cause) {
    if (missing[0] === undefined) throw cause
    throw refusal(`the package ${missing[0]}, which is not installed`, { cause })
  }
}
