// @ts-check
// Builds the addon for this machine and compiles TypeScript into dist/. Whatever is up to date is skipped.
//
// By default the addon compiles quickly and runs about a tenth slower. `--release` optimises it fully, as for packages and
// benchmarks. `--symbols` does the same, but keeps function names for a profiler.
//
// `npm ci` and an install from git run this as `postprepare`. With `prepare`, npm would ask users of a package file to approve it.
import { existsSync, rmSync } from 'node:fs'
import { parseArgs } from 'node:util'
import { writeCommonJsTypes } from './commonjs-types.mjs'
import { buildAddon } from './napi.mjs'
import { addonOf, ownPlatform } from './platforms/list.mjs'
import { localCommand, root, run } from './run.mjs'
import { writeShippedList } from './shipped.mjs'
import { addonMark, isAddonCurrent, isDistCurrent, markDist } from './sources.mjs'
import { checkToolchain } from './toolchain.mjs'

/** @import { Profile } from './sources.mjs' */

/**
 * Resolves with false if the build fails.
 *
 * @param {Profile} profile
 */
async function buildAddonIfOutdated(profile) {
  const addon = root + addonOf({ name: ownPlatform() })
  if (isAddonCurrent(addon, profile === 'quick' ? ['quick', 'release', 'symbols'] : [profile]))
    return true
  checkToolchain()
  const env = {
    TETRALOG_BUILT_FROM: addonMark(profile),
    ...(profile === 'symbols' && { TETRALOG_SYMBOLS: '1' }),
  }
  if (await buildAddon(addon, profile === 'quick' ? 'quick' : 'release', [], env)) return true
  console.error('The addon was not built.')
  return false
}

async function bundle() {
  const args = ['--config', 'scripts/rolldown.config.mjs']
  return (await run(localCommand('rolldown'), args, { showsOnlyFailure: true })) === 0
}

/** Resolves with false if the compilation fails. */
export async function compileIfOutdated() {
  if (isDistCurrent()) return true
  const compiler = localCommand('tsc')
  // The compiler does not remove the output of deleted source files.
  rmSync(`${root}dist`, { recursive: true, force: true })
  if ((await run(compiler, ['-p', 'tsconfig.json'])) === 0 && (await bundle())) {
    writeCommonJsTypes()
    writeShippedList()
    markDist()
    return true
  }
  console.error('TypeScript was not compiled.')
  return false
}

/**
 * Resolves with whether everything is built.
 *
 * @param {Profile} profile
 */
export async function build(profile = 'quick') {
  return (await Promise.all([buildAddonIfOutdated(profile), compileIfOutdated()])).every(Boolean)
}

if (import.meta.main) {
  const { values } = parseArgs({
    options: { release: { type: 'boolean' }, symbols: { type: 'boolean' } },
  })
  // npm sets this variable while it builds a package that is installed from git.
  const isGitInstall =
    process.env._PACOTE_NO_PREPARE_ !== undefined &&
    !existsSync(`${root}${addonOf({ name: ownPlatform() })}`)
  const profile = values.symbols ? 'symbols' : values.release || isGitInstall ? 'release' : 'quick'
  process.exitCode = (await build(profile)) ? 0 : 1
}
