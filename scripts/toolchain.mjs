// Checks that the build's tools are installed and new enough, and exits with advice if one is not.
import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { fail, root } from './run.mjs'

// This runs on import, because an older Node.js may lack `import.meta.main`, and a script would then do nothing.
if (Number.parseInt(process.versions.node, 10) < 26) {
  fail(`Tetralog needs Node.js 26 or newer, but this is ${process.versions.node}: upgrade it.`)
}

function rustMinimum() {
  const manifest = readFileSync(`${root}Cargo.toml`, 'utf8')
  return /^rust-version\s*=\s*"([\d.]+)"/m.exec(manifest)[1]
}

function versionOf(command) {
  try {
    const output = execFileSync(command, ['--version'], {
      cwd: root,
      encoding: 'utf8',
      stdio: ['ignore', 'pipe', 'ignore'],
    })
    return /\d+(\.\d+)+/.exec(output)?.[0]
  } catch {
    return undefined
  }
}

/** @type {(version: string, minimum: string) => boolean} */
export function isOlder(version, minimum) {
  const have = version.split('.').map(Number)
  const need = minimum.split('.').map(Number)
  for (const [index, number] of need.entries()) {
    const difference = (have[index] ?? 0) - number
    if (difference !== 0) return difference < 0
  }
  return false
}

/**
 * Returns Rust's name for this machine. `napi build` always names its target, so Cargo builds in a folder with this name,
 * and another command reuses that build only if it names the target too.
 */
export const hostTarget = () =>
  execFileSync('rustc', ['--print', 'host-tuple'], { cwd: root, encoding: 'utf8' }).trim()

function checkRust(command, minimum) {
  const version = versionOf(command)
  const advice = `install Rust ${minimum} or newer, for example with rustup`
  if (version === undefined) fail(`Tetralog needs ${command}, which was not found: ${advice}.`)
  if (isOlder(version, minimum)) {
    fail(`Tetralog needs ${command} ${minimum} or newer, but this is ${version}: ${advice}.`)
  }
}

export function checkToolchain() {
  checkRust('cargo', rustMinimum())
  checkRust('rustc', rustMinimum())
  if (process.platform !== 'win32' && !['cc', 'gcc', 'clang'].some(versionOf)) {
    fail('Tetralog needs a C compiler to link with (cc, gcc or clang), which was not found.')
  }
  if (versionOf('git') === undefined) {
    fail('Tetralog needs git, which was not found: install it and try again.')
  }
}

if (import.meta.main) {
  checkToolchain()
  const found = ['cargo', 'git'].map((command) => `${command} ${versionOf(command)}`)
  console.log(`node ${process.versions.node}, ${found.join(', ')}`)
}
