// @ts-check
// The program behind `npm run build:all`: builds the addons that are missing or outdated, checks every addon, puts them
// into the root and into their packages in npm/, and compiles dist/. Arguments limit it to the named platforms, whose
// addons then go only into the root, for a package file.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { compileIfOutdated } from './build.mjs'
import { installAddon, napi } from './napi.mjs'
import { checkAddon } from './platforms/check.mjs'
import { crossBuild } from './platforms/cross.mjs'
import { addonOf, platforms } from './platforms/list.mjs'
import { fail, root, targetFolder } from './run.mjs'
import { isAddonCurrent } from './sources.mjs'
import { checkToolchain } from './toolchain.mjs'

/** @import { Platform } from './platforms/list.mjs' */

const named = process.argv.slice(2)
const names = platforms.map(({ name }) => name)
const unknown = named.find((name) => !names.includes(name))
if (unknown !== undefined) fail(`There is no platform ${unknown}, only ${names.join(', ')}.`)
const wanted = platforms.filter(({ name }) => named.length === 0 || named.includes(name))

const artifacts = join(targetFolder, 'artifacts')

/** @param {Platform} platform */
const artifactOf = (platform) => join(artifacts, addonOf(platform))

/**
 * Checks an addon's file and prints the result. Returns whether the addon can be used.
 *
 * @param {Platform} platform
 */
function check(platform) {
  const file = readFileSync(artifactOf(platform))
  const name = platform.name.padEnd(16)
  try {
    console.log(`${name} ${(file.length / 1e6).toFixed(1)} MB, ${checkAddon(platform, file)}`)
    return true
  } catch (error) {
    console.log(`${name} ${/** @type {Error} */ (error).message}`)
    return false
  }
}

const outdated = wanted.filter((platform) => !isAddonCurrent(artifactOf(platform), ['release']))
if (outdated.length > 0) {
  checkToolchain()
  console.log(
    `Building ${outdated.map(({ name }) => name).join(', ')}. Each takes a core for some minutes.`,
  )
  await crossBuild(outdated, 'release', artifacts)
}
const unusable = wanted.filter((platform) => !check(platform)).map(artifactOf)
if (unusable.length > 0) fail(`Fix the cause, and delete ${unusable.join(', ')}.`)

if (!(await compileIfOutdated())) process.exit(1)
if (named.length > 0)
  for (const platform of wanted) installAddon(artifactOf(platform), root + addonOf(platform))
else if (!(await napi(['artifacts', '--output-dir', artifacts]))) process.exit(1)
