// @ts-check
// Builds earlier releases from the history of this clone, for the tests of upgrades. Each is built once on a machine.
import { execFileSync, spawnSync } from 'node:child_process'
import {
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { cached, compilerInputs } from './cache.mjs'
import { copyDependencies } from './dependencies.mjs'
import { isMain, root, run, targetFolder } from './run.mjs'
import { hostTarget } from './toolchain.mjs'

/** The releases whose stores, clients and servers must work with this one's. */
export const UPGRADED_FROM = ['57575247', 'c4ead1f1', 'df73c5cd', 'fc519dbe']

/** With these settings, a release reuses this clone's dependencies. Its own crates are unoptimised, to shorten its build. */
const cargoConfig = () => `build.target = "${hostTarget()}"
[profile.quick]
strip = "none"
package.tetralog-core.opt-level = 0
package.tetralog-node.opt-level = 0
`
const LIBRARY = 'quick/libtetralog_node.so'
/** What a release needs to run. */
const KEPT = /^(dist|console|package\.json|binding\.\w+|.*\.node)$/

/** @param {string} commit */
export const folderOf = (commit) => join(targetFolder, 'releases', commit)

/** @param {string} commit */
export const isBuilt = (commit) => existsSync(join(folderOf(commit), 'dist/built-from'))

/**
 * Releases are built and run with the libraries of this clone.
 *
 * @param {string} folder
 */
const linkLibraries = (folder) =>
  symlinkSync(join(root, 'node_modules'), join(folder, 'node_modules'), 'junction')

/** @type {(commit: string, folder: string) => Promise<void>} */
async function compile(commit, folder) {
  const files = execFileSync('git', ['archive', commit], { cwd: root, maxBuffer: 1 << 30 })
  execFileSync('tar', ['-x', '-C', folder], { input: files })
  linkLibraries(folder)
  const target = join(folder, 'target')
  copyDependencies(targetFolder, target, ['quick'])
  mkdirSync(join(folder, '.cargo'))
  writeFileSync(join(folder, '.cargo/config.toml'), cargoConfig())
  // Releases up to fc519dbe name no target, and so look for their library here.
  mkdirSync(join(target, 'quick'), { recursive: true })
  symlinkSync(join(target, hostTarget(), LIBRARY), join(target, LIBRARY))
  const options = { env: { CARGO_TARGET_DIR: target }, showsOnlyFailure: true }
  if ((await run(process.execPath, [join(folder, 'scripts/build.mjs')], options)) !== 0)
    throw new Error(`The release ${commit} was not built.`)
  for (const name of readdirSync(folder).filter((one) => !KEPT.test(one)))
    rmSync(join(folder, name), { recursive: true })
}

/**
 * Puts a release into its folder. A clone without the commit builds nothing, and the tests are skipped.
 *
 * @param {string} commit
 */
async function buildRelease(commit) {
  const folder = folderOf(commit)
  rmSync(folder, { recursive: true, force: true })
  if (spawnSync('git', ['cat-file', '-e', `${commit}^{commit}`], { cwd: root }).status !== 0) {
    console.log(`This clone lacks the release ${commit}, so the tests of upgrades are skipped.`)
    return
  }
  const recipe = ['package-lock.json', 'scripts/build-release.mjs'].map((name) =>
    readFileSync(root + name, 'utf8'),
  )
  const built = await cached(`release-${commit}`, [...recipe, ...compilerInputs()], (to) =>
    compile(commit, to),
  )
  cpSync(built, folder, { recursive: true })
  linkLibraries(folder)
}

if (isMain(import.meta.url)) await Promise.all(UPGRADED_FROM.map(buildRelease))
