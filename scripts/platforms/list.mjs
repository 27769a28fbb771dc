// @ts-check
// The platforms for which addons are built. They are the targets of `napi` in package.json.
import { readFileSync } from 'node:fs'
import { root } from '../run.mjs'

/**
 * @typedef {object} Platform
 * @property {string} name As in the names of its addon, its package and its folder in npm/.
 * @property {string} target Rust's target for a build on Linux.
 * @property {'linux' | 'darwin' | 'win32'} os
 * @property {'x64' | 'arm64'} cpu
 * @property {'gnu' | 'musl'} [libc]
 */

/** The oldest glibc and macOS that Node.js 26 runs on, and so the addons too. */
export const GLIBC = '2.28'
export const MACOS = '13.5'

/** @type {{ napi: { binaryName: string, packageName: string, targets: string[] } }} */
const { napi } = JSON.parse(readFileSync(`${root}package.json`, 'utf8'))

/** @type {(target: string) => Platform} */
function platformOf(target) {
  const [processor, , system, abi] = target.split('-')
  const cpu = processor === 'aarch64' ? 'arm64' : 'x64'
  if (system === 'darwin') return { name: `darwin-${cpu}`, target, os: 'darwin', cpu }
  // Microsoft's own linker and libraries are not available on Linux. Node.js loads an addon that is built for MinGW too.
  if (system === 'windows')
    return { name: `win32-${cpu}-msvc`, target: target.replace('msvc', 'gnu'), os: 'win32', cpu }
  const libc = abi === 'musl' ? 'musl' : 'gnu'
  return { name: `linux-${cpu}-${libc}`, target, os: 'linux', cpu, libc }
}

export const platforms = napi.targets.map(platformOf)

/** @param {Pick<Platform, 'name'>} platform */
export const addonOf = ({ name }) => `${napi.binaryName}.${name}.node`

/**
 * Returns the name of the package that has a platform's addon. npm's spam filter refuses such names unless they have a scope.
 *
 * @param {Pick<Platform, 'name'>} platform
 */
export const packageOf = ({ name }) => `${napi.packageName}-${name}`

/**
 * Returns the folder of that package, relative to the project's root.
 *
 * @param {Pick<Platform, 'name'>} platform
 */
export const packageFolderOf = ({ name }) => `npm/${name}`

/** Returns the name of this machine's platform, which need not be on the list. */
export function ownPlatform() {
  const name = `${process.platform}-${process.arch}`
  if (process.platform === 'win32') return `${name}-msvc`
  if (process.platform !== 'linux') return name
  const { header } = /** @type {{ header: object }} */ (process.report.getReport())
  return `${name}-${'glibcVersionRuntime' in header ? 'gnu' : 'musl'}`
}
