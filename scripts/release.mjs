// @ts-check
// Publishes what `npm run build:all` has built: the packages of the addons in npm/, and then the main package, which
// depends on them. If it stops, run it again from the same commit, and it publishes what is missing.
import { execFileSync } from 'node:child_process'
import { addonOf, packageFolderOf, platforms } from './platforms/list.mjs'
import { stagePackages } from './release/packages.mjs'
import {
  checkPublishable,
  checkUser,
  findPublished,
  publish,
  untilAvailable,
} from './release/registry.mjs'
import { fail, root } from './run.mjs'
import { isAddonCurrent, isDistCurrent } from './sources.mjs'

/** @param {string[]} args */
const git = (...args) => execFileSync('git', args, { cwd: root, encoding: 'utf8' }).trimEnd()

const changes = git('status', '--porcelain', '--untracked-files=normal')
if (changes !== '') {
  fail(`${changes}\nNothing was published: commit or remove these changes first.`)
}
const lacking = platforms
  .map((platform) => `${packageFolderOf(platform)}/${addonOf(platform)}`)
  .filter((addon) => !isAddonCurrent(addon, ['release']))
if (!isDistCurrent()) lacking.push('dist/')
if (lacking.length > 0) {
  fail(`Nothing was published: run "npm run build:all" first, to make ${lacking.join(', ')}.`)
}

const { addons, main } = stagePackages(git('rev-parse', 'HEAD'))
const missing = new Set([...addons, main])
for (const local of missing) {
  if (findPublished(local) === undefined) continue
  console.log(`${local.name} ${local.version} is published already.`)
  missing.delete(local)
}

// A trusted workflow has no user.
if (!process.env.ACTIONS_ID_TOKEN_REQUEST_URL) checkUser(main)
for (const local of missing) checkPublishable(local)

// The addons share a scope, so if that is missing, the first of them fails and nothing is published.
for (const addon of addons) if (missing.has(addon)) await publish(addon)
// npm silently skips an optional dependency that it cannot get, and the user's lockfile would then lack it for good.
for (const addon of addons) await untilAvailable(addon)
if (missing.has(main)) await publish(main)
console.log(`${main.name} ${main.version} is released.`)
