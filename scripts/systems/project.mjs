// @ts-check
// Makes the package file and the addons that systems need, and installs them in an empty project.
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { build } from '../build.mjs'
import { buildAddon } from '../napi.mjs'
import { crossBuild } from '../platforms/cross.mjs'
import { addonOf, platforms } from '../platforms/list.mjs'
import { fail, run } from '../run.mjs'
import { addonMark, isAddonCurrent } from '../sources.mjs'
import { workFolder } from './fetch.mjs'

/**
 * Packs the clone into a folder, and returns the file's path. A quick package contains the clone's addons as they are.
 *
 * @param {string} folder
 * @param {readonly string[]} names The platforms that it must support.
 * @param {boolean} isQuick
 */
export async function pack(folder, names, isQuick) {
  const isBuilt = isQuick
    ? await build()
    : (await run(process.execPath, ['scripts/build-all.mjs', ...names])) === 0
  const args = ['pack', '--loglevel=error', '--pack-destination', folder]
  if (!isBuilt || (await run('npm', isQuick ? [...args, '--ignore-scripts'] : args)) !== 0) {
    fail('The package file was not made.')
  }
  return join(folder, readdirSync(folder).find((name) => name.endsWith('.tgz')) ?? '')
}

/**
 * Installs a package file as a user does, but without scripts and a registry. Returns the package's folder.
 *
 * @param {string} project
 * @param {string} file
 */
export async function install(project, file) {
  writeFileSync(join(project, 'package.json'), '{}\n')
  const options = ['--prefix', project, '--ignore-scripts', '--offline', '--loglevel=error']
  if ((await run('npm', ['install', ...options, file])) !== 0) fail(`${file} was not installed.`)
  return join(project, 'node_modules/tetralog')
}

/**
 * Adds quick builds to an installed package, for the platforms that have no current addon in the clone. They are kept out of
 * the clone, because `npm pack` accepts only optimised addons.
 *
 * @param {string} installed
 * @param {readonly string[]} names
 */
export async function addQuickAddons(installed, names) {
  const lacking = platforms.filter(
    (platform) =>
      names.includes(platform.name) &&
      !isAddonCurrent(addonOf(platform), ['quick', 'release', 'symbols']),
  )
  if (lacking.length > 0) await crossBuild(lacking, 'quick', installed)
}

/** Returns the path of an addon for this machine that uses the engine's macOS code. Builds it if it is outdated. */
export async function portableAddon() {
  const addon = join(workFolder, 'tetralog.portable.node')
  const mark = `${addonMark('quick')}-portable`
  if (existsSync(addon) && readFileSync(addon).includes(mark)) return addon
  const args = ['--features', 'tetralog-core/portable']
  if (!(await buildAddon(addon, 'quick', args, { TETRALOG_BUILT_FROM: mark })))
    fail('The portable addon was not built.')
  return addon
}

/**
 * Returns the first example of a package's README, and what it prints.
 *
 * @param {string} installed
 */
export function exampleOf(installed) {
  const readme = readFileSync(join(installed, 'README.md'), 'utf8')
  /** @param {string} language */
  const block = (language) =>
    new RegExp(`^\`\`\`${language}\\n([^]*?)^\`\`\``, 'm').exec(readme)?.[1]
  return { source: block('js') ?? '', printed: block('text') }
}
