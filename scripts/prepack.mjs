// @ts-check
// npm runs this before it packs: every addon in a package, and its dist/, are of the sources that are here, and built for
// speed. What this machine needs is built; addons of other systems that are outdated stop the packing.
import { build } from './build.mjs'
import { addonOf, ownPlatform } from './platforms/list.mjs'
import { fail } from './run.mjs'
import { addons, isAddonCurrent } from './sources.mjs'

const own = addonOf({ name: ownPlatform() })
const old = addons().filter((name) => name !== own && !isAddonCurrent(name, ['release']))
if (old.length > 0) {
  fail(
    `Other sources than those that are here have made ${old.join(', ')}: run "npm run build:all", or delete that.`,
  )
}
process.exitCode = (await build('release')) ? 0 : 1
