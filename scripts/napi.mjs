// @ts-check
// Builds addons with `napi`, the command of @napi-rs/cli, which is configured in package.json.
import { copyFileSync, mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { localCommand, run, targetFolder } from './run.mjs'

/** For arm64 with musl, napi names the linker of a cross toolchain, even on that system itself. Alpine has none of that name. */
const NATIVE_LINKER = {
  CARGO_TARGET_AARCH64_UNKNOWN_LINUX_MUSL_LINKER:
    process.env.CARGO_TARGET_AARCH64_UNKNOWN_LINUX_MUSL_LINKER ?? 'cc',
}

/**
 * Runs the command, and resolves with whether it has succeeded.
 *
 * @param {readonly string[]} args
 * @param {import('./run.mjs').RunOptions} options
 */
export const napi = async (args, options = {}) =>
  (await run(localCommand('napi'), args, options)) === 0

/**
 * Copies a library to the path from which it is loaded. The file is replaced by a rename, because overwriting it would crash
 * processes that have the old one loaded.
 *
 * @param {string} library
 * @param {string} addon
 */
export function installAddon(library, addon) {
  mkdirSync(dirname(addon), { recursive: true })
  copyFileSync(library, `${addon}.tmp`)
  renameSync(`${addon}.tmp`, addon)
}

/**
 * Builds an addon, and resolves with whether it is now at the path `addon`.
 *
 * @param {string} addon
 * @param {'quick' | 'release'} profile
 * @param {readonly string[]} args Further arguments of `napi build`.
 * @param {NodeJS.ProcessEnv} env
 */
export async function buildAddon(addon, profile, args = [], env = {}) {
  // napi needs to write beside its output folder, which therefore cannot be the clone itself.
  mkdirSync(targetFolder, { recursive: true })
  const folder = mkdtempSync(join(targetFolder, 'addon-'))
  // The loader is binding.mjs, and scripts/addon-types.mjs writes the types.
  const command = ['build', '--binary-only', '--package', 'tetralog-node', '--profile', profile]
  const linker = args.includes('--cross-compile') ? {} : NATIVE_LINKER
  const isBuilt = await napi([...command, '--output-dir', folder, ...args], {
    env: { ...linker, ...env },
  })
  const [library] = readdirSync(folder)
  if (isBuilt && library) installAddon(join(folder, library), addon)
  rmSync(folder, { recursive: true })
  return isBuilt && library !== undefined
}
