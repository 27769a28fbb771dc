// @ts-check
// Builds addons for other systems on Linux, with zig as the C compiler and linker.
import { spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { availableParallelism, homedir } from 'node:os'
import { delimiter, join } from 'node:path'
import { buildAddon, installAddon } from '../napi.mjs'
import { fail, root, run, targetFolder } from '../run.mjs'
import { addonMark } from '../sources.mjs'
import { inLanes } from '../steps.mjs'
import { addonOf, GLIBC, MACOS } from './list.mjs'

/** @import { Platform } from './list.mjs' */

/** Both projects publish official Python packages, which install the same way on every Linux. */
const PYTHON_PACKAGES = ['ziglang==0.17.1', 'cargo-zigbuild==0.25.1']

/** Installs zig into Cargo's folder, unless it is there already. Returns the folder of its commands. */
async function installZig() {
  const folder = join(targetFolder, 'tools', PYTHON_PACKAGES.join('-').replaceAll('==', '-'))
  const commands = join(folder, 'bin')
  if (existsSync(join(commands, 'cargo-zigbuild'))) return commands
  console.log('Installing zig, which links for other systems.')
  if (spawnSync('python3', ['-m', 'venv', '--clear', folder]).status !== 0) {
    fail(
      'Building for other systems needs Python 3 with venv, to install zig: on Debian, install python3-venv.',
    )
  }
  const install = ['install', '--quiet', '--disable-pip-version-check', ...PYTHON_PACKAGES]
  if ((await run(join(commands, 'pip'), install)) !== 0) {
    fail(
      `pip could not install ${PYTHON_PACKAGES.join(' and ')}: fix the cause and run this again.`,
    )
  }
  return commands
}

/** @param {readonly Platform[]} platforms */
async function installTargets(platforms) {
  const sysroot = spawnSync('rustc', ['--print', 'sysroot'], { cwd: root, encoding: 'utf8' })
  const missing = platforms
    .map(({ target }) => target)
    .filter((target) => !existsSync(join(sysroot.stdout.trim(), 'lib/rustlib', target)))
  if (missing.length === 0 || (await run('rustup', ['target', 'add', ...missing])) === 0) return
  fail(
    `Rust lacks its standard library for ${missing.join(', ')}: add these targets, for example with rustup.`,
  )
}

/** Creates an empty libnode, which napi requires for Windows although nothing is linked with it. Returns its folder. */
function makeLibnode() {
  const folder = join(targetFolder, 'tools', 'libnode')
  mkdirSync(folder, { recursive: true })
  writeFileSync(join(folder, 'libnode.dll'), '')
  for (const name of ['libnode.dll.a', 'libnode.a']) writeFileSync(join(folder, name), '!<arch>\n')
  return folder
}

/** Without this flag, panic messages would contain paths of the build machine. */
function remappedPaths() {
  const cargoHome = process.env.CARGO_HOME ?? join(homedir(), '.cargo')
  return /\s/.test(cargoHome) ? '' : `--remap-path-prefix=${cargoHome}=cargo`
}

/**
 * Resolves with whether a platform's addon was built.
 *
 * @param {Platform} platform
 * @param {'quick' | 'release'} profile
 * @param {string} addon
 * @param {NodeJS.ProcessEnv} env
 */
async function buildFor({ name, target, os, libc }, profile, addon, env) {
  // Cargo does one build at a time in a folder.
  const folder = join(targetFolder, 'cross', name)
  const args = ['--target', libc === 'gnu' ? `${target}.${GLIBC}` : target, '--target-dir', folder]
  if (os !== 'win32') return buildAddon(addon, profile, ['--cross-compile', ...args], env)
  // napi cross-compiles for Windows only with Microsoft's SDK, not with zig.
  const command = ['zigbuild', '--package', 'tetralog-node', '--profile', profile, ...args]
  if ((await run('cargo', command, { env: { ...env, LIBNODE_PATH: makeLibnode() } })) !== 0)
    return false
  installAddon(join(folder, target, profile, 'tetralog_node.dll'), addon)
  return true
}

/**
 * Builds addons into a folder, one on each core. Exits with a message if a tool is missing or a build fails.
 *
 * @param {readonly Platform[]} platforms
 * @param {'quick' | 'release'} profile
 * @param {string} folder
 */
export async function crossBuild(platforms, profile, folder) {
  if (process.platform !== 'linux') {
    fail(
      'Addons for other systems are built on Linux: "npm run build" builds the one for this machine.',
    )
  }
  await installTargets(platforms)
  const env = {
    PATH: `${await installZig()}${delimiter}${process.env.PATH}`,
    RUSTFLAGS: remappedPaths(),
    MACOSX_DEPLOYMENT_TARGET: MACOS,
    TETRALOG_BUILT_FROM: addonMark(profile),
  }
  const missing = new Set(platforms)
  const builds = platforms.map(
    (platform) => async () =>
      (await buildFor(platform, profile, join(folder, addonOf(platform)), env)) &&
      missing.delete(platform),
  )
  if (!(await inLanes(availableParallelism(), builds)))
    fail(`The addons for ${[...missing].map(({ name }) => name).join(', ')} were not built.`)
}
