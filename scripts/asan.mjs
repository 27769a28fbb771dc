// Runs the engine's tests, and the store's tests through the addon, under AddressSanitizer. Any invalid memory access
// ends the run. Usage: `npm run stress asan [-- engine | addon]`.

import { spawnSync } from 'node:child_process'
import { copyFileSync, existsSync } from 'node:fs'
import { pathToFileURL } from 'node:url'
import { fail, localCommand, root, run } from './run.mjs'
import { STORE_TESTS } from './tests/selection.mjs'

const target = 'x86_64-unknown-linux-gnu'
const folder = `${root}target/asan`

/** Instrumented code goes to a directory of its own, so no other build uses it. */
const env = {
  // Sanitizers are unstable options of the compiler.
  RUSTC_BOOTSTRAP: '1',
  RUSTFLAGS: '-Zsanitizer=address',
  CARGO_TARGET_DIR: folder,
  // Unoptimised instrumented code is so slow that some tests would time out.
  CARGO_PROFILE_DEV_OPT_LEVEL: '1',
  CARGO_PROFILE_DEV_DEBUG: 'line-tables-only',
}
/** This test allows a millisecond for work that takes longer under the sanitizer. */
const tooSlow = 'a_long_answer_begins_at_once_and_goes_on'
/** The tests that use real files, including mapped, unlinked and truncated ones. */
const modules = [
  'opening',
  'reading',
  'runs',
  'key_index',
  'writer',
  'damage',
  'repair',
  'hostile',
  'unreadable',
]

async function testEngine() {
  const test = ['test', '-p', 'tetralog-core', '--target', target]
  const filters = modules.map((name) => `${name}::`)
  const unit = await run('cargo', [...test, '--lib', '--', '--skip', tooSlow], { env })
  const args = [...test, '--test', 'engine', '--', ...filters, '--skip', tooSlow]
  return (await run('cargo', args, { env })) === 0 && unit === 0
}

/** Finds the sanitizer's runtime library, which must be preloaded because Node.js was not built with it. */
function runtime() {
  for (const compiler of ['clang', 'gcc', 'cc']) {
    const name = compiler === 'clang' ? 'libclang_rt.asan-x86_64.so' : 'libasan.so'
    const { stdout } = spawnSync(compiler, [`-print-file-name=${name}`], { encoding: 'utf8' })
    const path = stdout?.trim() ?? ''
    if (path.startsWith('/') && existsSync(path)) return path
  }
  return fail('AddressSanitizer is not installed: it comes with gcc (libasan) and clang.')
}

async function testAddon() {
  const preloaded = runtime()
  const args = ['build', '-p', 'tetralog-node', '--target', target]
  if ((await run('cargo', args, { env })) !== 0) return false
  const addon = `${folder}/tetralog.asan.node`
  copyFileSync(`${folder}/${target}/debug/libtetralog_node.so`, addon)
  const code = await run(
    process.execPath,
    [localCommand('vitest'), 'run', '--project=default', '--project=isolated', ...STORE_TESTS],
    {
      env: {
        LD_PRELOAD: preloaded,
        // Node.js does not free its own memory at exit, which would be reported as leaks.
        ASAN_OPTIONS: 'detect_leaks=0:abort_on_error=1',
        TETRALOG_ADDON: addon,
      },
    },
  )
  return code === 0
}

const parts = { engine: testEngine, addon: testAddon }

if (import.meta.url === pathToFileURL(process.argv[1]).href) {
  const chosen = process.argv.slice(2)
  for (const [name, test] of Object.entries(parts)) {
    if (chosen.length > 0 && !chosen.includes(name)) continue
    console.log(`== ${name} under AddressSanitizer`)
    if (!(await test())) process.exitCode = 1
  }
}
