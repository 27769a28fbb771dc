// @ts-check
// Publishes what `npm run build:all` has built: each addon as a package of its own, and then the main package, which
// depends on them. It skips packages that are already published, so it can be run again after a failure.
import { spawnSync } from 'node:child_process'
import { cpSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { addonOf, platforms } from './platforms/list.mjs'
import { fail, root, targetFolder } from './run.mjs'
import { isAddonCurrent, isDistCurrent } from './sources.mjs'

const ADDONS = 'tetralog.*.node'
const staged = join(targetFolder, 'release-packages')

/** @param {string} folder */
const manifestOf = (folder) => JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8'))

/** @param {string} cwd The folder of a package. */
function publish(cwd) {
  const { name, version } = manifestOf(cwd)
  const seen = spawnSync('npm', ['view', `${name}@${version}`, 'version'], {
    cwd,
    encoding: 'utf8',
  })
  if (seen.stdout.trim() === version) {
    console.log(`${name} ${version} is published already.`)
    return
  }
  const args = ['publish', '--ignore-scripts', '--access', 'public']
  if (spawnSync('npm', args, { cwd, stdio: 'inherit' }).status !== 0) {
    fail(`${name} was not published: fix the cause and run this again.`)
  }
}

/**
 * Assembles the addon package of a platform, and returns its folder.
 *
 * @param {import('./platforms/list.mjs').Platform} platform
 */
function stageAddon(platform) {
  const folder = join(staged, platform.name)
  cpSync(`${root}npm/${platform.name}`, folder, { recursive: true })
  for (const name of [addonOf(platform), 'LICENSE', 'THIRD-PARTY-NOTICES.txt'])
    cpSync(`${root}${name}`, join(folder, name))
  return folder
}

/** Assembles a main package that contains no addon, but depends on the addon packages. Returns its folder. */
function stageMain() {
  // Dependencies are bundled only in the package file, which must install without a registry.
  const { scripts, devDependencies, bundleDependencies, ...manifest } = manifestOf(root)
  const folder = join(staged, 'main')
  /** @type {string[]} */
  const files = manifest.files.filter((/** @type {string} */ name) => name !== ADDONS)
  const withoutPattern = files.filter((name) => !/[!*]/.test(name))
  for (const name of [...withoutPattern, 'docs', 'README.md', 'LICENSE']) {
    const filter = (/** @type {string} */ path) => basename(path) !== 'node_modules'
    cpSync(`${root}${name}`, join(folder, name), { recursive: true, filter })
  }
  const optionalDependencies = Object.fromEntries(
    platforms.map(({ name }) => [`${manifest.name}-${name}`, manifest.version]),
  )
  const text = JSON.stringify({ ...manifest, files, optionalDependencies }, null, 2)
  writeFileSync(join(folder, 'package.json'), `${text}\n`)
  return folder
}

const lacking = platforms.map(addonOf).filter((name) => !isAddonCurrent(name, ['release']))
if (!isDistCurrent()) lacking.push('dist/')
if (lacking.length > 0) {
  fail(`Nothing was published: run "npm run build:all" first, to make ${lacking.join(', ')}.`)
}
rmSync(staged, { recursive: true, force: true })
// The main package is published last, so that its addon packages exist by the time anyone can install it.
for (const folder of [...platforms.map(stageAddon), stageMain()]) publish(folder)
