// @ts-check
// The program behind `npm run build:all`: builds the addons that are missing or outdated, checks every addon, and
// compiles dist/. Arguments limit it to the named platforms.
import { readFileSync } from 'node:fs'
import { compileIfOutdated, installAddon } from './build.mjs'
import { checkAddon } from './platforms/check.mjs'
import { crossBuild } from './platforms/cross.mjs'
import { addonOf, platforms } from './platforms/list.mjs'
import { fail, root } from './run.mjs'
import { isAddonCurrent } from './sources.mjs'
import { checkToolchain } from './toolchain.mjs'

/** @import { Platform } from './platforms/list.mjs' */

const named = process.argv.slice(2)
const names = platforms.map(({ name }) => name)
const unknown = named.find((name) => !names.includes(name))
if (unknown !== undefined) fail(`There is no platform ${unknown}, only ${names.join(', ')}.`)
const wanted = platforms.filter(({ name }) => named.length === 0 || named.includes(name))

let done = 0
/** @type {string[]} */
const faults = []

/**
 * Checks an addon's file and prints the result. Returns whether the addon can be used.
 *
 * @param {Platform} platform
 * @param {string} path
 */
function check(platform, path) {
  const file = readFileSync(path)
  const prefix = `[${++done}/${wanted.length}] ${platform.name.padEnd(16)}`
  try {
    console.log(`${prefix} ${(file.length / 1e6).toFixed(1)} MB, ${checkAddon(platform, file)}`)
    return true
  } catch (error) {
    const fault = /** @type {Error} */ (error).message
    console.log(`${prefix} ${fault}`)
    faults.push(`${path} ${fault}.`)
    return false
  }
}

const outdated = wanted.filter((platform) => !isAddonCurrent(addonOf(platform), ['release']))
for (const platform of wanted) {
  if (!outdated.includes(platform)) check(platform, `${root}${addonOf(platform)}`)
}
if (outdated.length > 0) {
  checkToolchain()
  console.log(
    `Building ${outdated.map(({ name }) => name).join(', ')}. Each takes a core for some minutes.`,
  )
  await crossBuild(outdated, 'release', (platform, file) => {
    if (check(platform, file)) installAddon(file, `${root}${addonOf(platform)}`)
  })
}
if (faults.length > 0) fail(faults.join('\n'))
process.exitCode = (await compileIfOutdated()) ? 0 : 1
