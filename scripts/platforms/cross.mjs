// @ts-check
// Builds addons for other systems on Linux, with zig as the C compiler and linker.
import { spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { homedir } from 'node:os'
import { delimiter, join } from 'node:path'
import { fail, root, run, targetFolder } from '../run.mjs'
import { addonMark } from '../sources.mjs'
import { GLIBC, libraryOf, MACOS } from './list.mjs'

/** @import { Platform } from './list.mjs' */

/** Both projects publish official Python packages, which install the same way on every Linux. */
const PYTHON_PACKAGES = ['ziglang==0.17.1', 'cargo-zigbuild==0.24.1']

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

/**
 * Returns the name and value of the environment variable with a platform's compiler flags.
 *
 * @param {Platform} platform
 * @returns {[string, string]}
 */
function flagsOf({ target, libc }) {
  // Otherwise panic messages would contain paths of the build machine.
  const cargoHome = process.env.CARGO_HOME ?? join(homedir(), '.cargo')
  const flags = /\s/.test(cargoHome) ? [] : [`--remap-path-prefix=${cargoHome}=cargo`]
  // An addon shares the C library of Node.js.
  if (libc === 'musl') flags.push('-Ctarget-feature=-crt-static')
  return [`CARGO_TARGET_${target.toUpperCase().replaceAll('-', '_')}_RUSTFLAGS`, flags.join(' ')]
}

/**
 * Builds addons in parallel, and calls `onBuilt` as each one finishes. Exits with a message if a tool is missing or a build
 * fails.
 *
 * @param {readonly Platform[]} platforms
 * @param {'quick' | 'release'} profile
 * @param {(platform: Platform, file: string) => void} onBuilt
 */
export async function crossBuild(platforms, profile, onBuilt) {
  if (process.platform !== 'linux') {
    fail(
      'Addons for other systems are built on Linux: "npm run build" builds the one for this machine.',
    )
  }
  await installTargets(platforms)
  const env = {
    ...Object.fromEntries(platforms.map(flagsOf)),
    PATH: `${await installZig()}${delimiter}${process.env.PATH}`,
    LIBNODE_PATH: makeLibnode(),
    MACOSX_DEPLOYMENT_TARGET: MACOS,
    TETRALOG_BUILT_FROM: addonMark(profile),
  }
  const targets = platforms.map(
    ({ target, libc }) => `--target=${target}${libc === 'gnu' ? `.${GLIBC}` : ''}`,
  )
  const waiting = new Set(platforms)
  /** @param {string} line */
  const onLine = (line) => {
    /** @type {{ filenames?: string[] }} */
    const { filenames = [] } = line.startsWith('{') ? JSON.parse(line) : {}
    for (const platform of waiting) {
      const ending = join(platform.target, profile, libraryOf(platform.os))
      const file = filenames.find((name) => name.endsWith(ending))
      if (file !== undefined && waiting.delete(platform)) onBuilt(platform, file)
    }
  }
  const args = ['zigbuild', '-p', 'tetralog-node', '--profile', profile, '--keep-going', ...targets]
  args.push('--message-format=json-render-diagnostics')
  await run('cargo', args, { env, onLine, isQuiet: true })
  if (waiting.size === 0) return
  fail(`The addons for ${[...waiting].map(({ name }) => name).join(', ')} were not built.`)
}
