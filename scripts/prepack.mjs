// @ts-check
// npm runs this before it packs, so that a package has only optimised builds of the current sources. It builds dist/ and
// this machine's addon, and refuses to pack if the addon of another system is outdated.
import { build } from './build.mjs'
import { addonOf, ownPlatform } from './platforms/list.mjs'
import { fail } from './run.mjs'
import { addons, isAddonCurrent } from './sources.mjs'

const own = addonOf({ name: ownPlatform() })
const old = addons().filter((name) => name !== own && !isAddonCurrent(name, ['release']))
if (old.length > 0) {
  fail(`Found outdated addons, ${old.join(', ')}: run "npm run build:all", or delete them.`)
}
process.exitCode = (await build('release')) ? 0 : 1
