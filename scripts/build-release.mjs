// @ts-check
// Builds earlier releases from the history of this clone, for the tests of upgrades. Each is built once.
import { execFileSync, spawnSync } from 'node:child_process'
import { cpSync, existsSync, mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { isMain, root, run, targetFolder } from './run.mjs'

/** The releases whose clients, processes and nodes must interoperate with this one's. */
export const UPGRADED_FROM = ['57575247', 'c4ead1f1']

/** @param {string} commit */
export const folderOf = (commit) => join(targetFolder, 'releases', commit)

/** @param {string} commit */
export const isBuilt = (commit) => existsSync(join(folderOf(commit), 'dist/built-from'))

/**
 * Speeds up a release's build: copies the dependencies that this clone has compiled, and leaves its own crates unoptimised.
 *
 * @param {string} folder
 * @param {string} target
 */
function shortenBuild(folder, target) {
  const compiled = join(targetFolder, 'quick')
  if (existsSync(compiled)) {
    cpSync(compiled, join(target, 'quick'), {
      recursive: true,
      preserveTimestamps: true,
      filter: (path) => !basename(path).includes('tetralog'),
    })
  }
  mkdirSync(join(folder, '.cargo'))
  writeFileSync(
    join(folder, '.cargo/config.toml'),
    '[profile.quick.package]\ntetralog-core.opt-level = 0\ntetralog-node.opt-level = 0\n',
  )
}

/**
 * Resolves with false if the build fails. A clone without the commit builds nothing, and the tests are skipped.
 *
 * @param {string} commit
 */
async function buildRelease(commit) {
  if (isBuilt(commit)) return true
  if (spawnSync('git', ['cat-file', '-e', `${commit}^{commit}`], { cwd: root }).status !== 0) {
    console.log(`This clone lacks the release ${commit}, so the tests of upgrades are skipped.`)
    return true
  }
  const folder = folderOf(commit)
  rmSync(folder, { recursive: true, force: true })
  mkdirSync(folder, { recursive: true })
  const files = execFileSync('git', ['archive', commit], { cwd: root, maxBuffer: 1 << 30 })
  execFileSync('tar', ['-x', '-C', folder], { input: files })
  symlinkSync(join(root, 'node_modules'), join(folder, 'node_modules'), 'junction')
  const target = join(folder, 'target')
  shortenBuild(folder, target)
  const code = await run(process.execPath, [join(folder, 'scripts/build.mjs')], {
    env: { CARGO_TARGET_DIR: target },
    showsOnlyFailure: true,
  })
  rmSync(target, { recursive: true, force: true })
  return code === 0
}

/** Resolves with false if a build fails. It copies Cargo's folder before it returns. */
export const buildReleases = async () =>
  (await Promise.all(UPGRADED_FROM.map(buildRelease))).every(Boolean)

if (isMain(import.meta.url)) process.exitCode = (await buildReleases()) ? 0 : 1
