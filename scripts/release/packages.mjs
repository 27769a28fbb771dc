// @ts-check
// Copies the packages of a release to a staging folder, and adds what is known only then, such as the commit. They are the
// packages in npm/, and the main package, which depends on them.
import { execFileSync } from 'node:child_process'
import { cpSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { packageFolderOf, platforms } from '../platforms/list.mjs'
import { fail, root, targetFolder } from '../run.mjs'

/**
 * @typedef {object} Package
 * @property {string} name
 * @property {string} version
 * @property {string} gitHead The commit that it is made from.
 * @property {string} folder
 */

const staged = join(targetFolder, 'release-packages')

/**
 * Creates the folder of a package, with a manifest and copies of the project's files.
 *
 * @param {Omit<Package, 'folder'> & Record<string, unknown>} manifest
 * @param {readonly string[]} files
 * @returns {Package}
 */
function stage(manifest, files) {
  const { name, version, gitHead } = manifest
  const folder = join(staged, name)
  for (const file of files) cpSync(join(root, file), join(folder, file))
  writeFileSync(join(folder, 'package.json'), `${JSON.stringify(manifest, null, 2)}\n`)
  return { name, version, gitHead, folder }
}

/** @param {string} folder */
const manifestIn = (folder) => JSON.parse(readFileSync(join(root, folder, 'package.json'), 'utf8'))

/** @type {(folder: string, main: Record<string, any>) => Package} */
function stageAddon(folder, { name, version, gitHead, repository }) {
  // That list lacks the licence notices.
  const { files, ...manifest } = manifestIn(folder)
  if (manifest.version !== version)
    fail(`Nothing was published: ${folder} is not version ${version}. Run "npx napi version".`)
  cpSync(join(root, folder), join(staged, manifest.name), { recursive: true })
  // The README that napi writes names a main package that does not exist.
  writeFileSync(
    join(staged, manifest.name, 'README.md'),
    `# \`${manifest.name}\`\n\nThe compiled engine of Tetralog. Install \`${name}\`, which installs this package on the matching system.\n`,
  )
  return stage({ ...manifest, gitHead, repository }, ['LICENSE', 'THIRD-PARTY-NOTICES.txt'])
}

/** Returns the paths in the package file, without its addons and bundled dependencies. */
function mainFiles() {
  const args = ['pack', '--dry-run', '--ignore-scripts', '--json']
  const output = execFileSync('npm', args, { cwd: root, encoding: 'utf8', maxBuffer: 1 << 30 })
  /** @type {{ files: { path: string }[] }[]} */
  const packed = Object.values(JSON.parse(output))
  return packed
    .flatMap(({ files }) => files.map(({ path }) => path))
    .filter((path) => !path.endsWith('.node'))
}

/** @param {string} gitHead */
export function stagePackages(gitHead) {
  rmSync(staged, { recursive: true, force: true })
  const { scripts, devDependencies, overrides, files, napi, ...manifest } = manifestIn('.')
  manifest.gitHead = gitHead
  // npm requires each package to name the repository of the workflow that publishes it.
  const { GITHUB_SERVER_URL: server, GITHUB_REPOSITORY: repository } = process.env
  if (repository) manifest.repository = { type: 'git', url: `git+${server}/${repository}.git` }
  const addons = platforms.map((platform) => stageAddon(packageFolderOf(platform), manifest))
  const optionalDependencies = Object.fromEntries(
    addons.map(({ name, version }) => [name, version]),
  )
  return { addons, main: stage({ ...manifest, optionalDependencies }, mainFiles()) }
}
