// Builds, runs every test of the project and ends with the line "N passed, N failed". A suite that passes prints one line.
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { availableParallelism, tmpdir } from 'node:os'
import { delimiter, dirname, join } from 'node:path'
import { build } from './build.mjs'
import { buildRelease, UPGRADED_FROM } from './build-release.mjs'
import { localCommand, root, run } from './run.mjs'
import { Totals } from './totals.mjs'

const unoptimised = (name) => ['--config', `profile.dev.package.tetralog-${name}.opt-level=0`]
// Every call names the same packages. Another selection changes the features of dependencies, and compiles the engine again.
const CARGO_TEST = ['test', '--workspace', '--exclude', 'tetralog-node']
/** With `DOC_TESTS` these are `cargo test --workspace`. The bindings have their tests in TypeScript. */
const RUST_TESTS = [
  [...CARGO_TEST, '--test', '*'],
  // Unit tests compile their crates a second time, and run for seconds. Optimising them would take minutes.
  [...CARGO_TEST, '--lib', ...['core', 'proof'].flatMap(unoptimised)],
]
const DOC_TESTS = [...CARGO_TEST, '--doc']
const showsOnlyFailure = true

/** Uses the time in which the TypeScript tests wait. */
async function compileRustTests() {
  for (const args of RUST_TESTS) {
    const options = { showsOnlyFailure, isInBackground: true }
    if ((await run('cargo', [...args, '--no-run'], options)) !== 0) return false
  }
  return true
}

/** Builds the last release and the addon with faults, one after the other, because both start from the clone's build. */
async function buildAddons() {
  return (
    (await buildRelease(UPGRADED_FROM)) &&
    (await run(process.execPath, ['scripts/build-faults.mjs'], { showsOnlyFailure })) === 0
  )
}

async function runCargo(args) {
  const totals = new Totals()
  const code = await run('cargo', [...args, '--no-fail-fast'], {
    onLine(line) {
      totals.addCargoLine(line)
      // This names a test that hangs.
      if (line.includes('has been running for over')) console.log(line)
    },
    showsOnlyFailure,
    // Many tests wait for the disk or for other threads.
    env: { RUST_TEST_THREADS: process.env.RUST_TEST_THREADS ?? `${availableParallelism() * 2}` },
  })
  return totals.settle('cargo test', code)
}

async function testRust() {
  const totals = new Totals()
  for (const part of await Promise.all([...RUST_TESTS, DOC_TESTS].map(runCargo))) totals.add(part)
  return totals
}

async function testTypeScript(node, args = []) {
  const folder = mkdtempSync(join(tmpdir(), 'tetralog-report-'))
  const report = join(folder, 'report.json')
  const reporters = ['--reporter=minimal', '--reporter=json', `--outputFile.json=${report}`]
  const totals = new Totals()
  const code = await run(node, ['node_modules/vitest/vitest.mjs', 'run', ...args, ...reporters], {
    env: { PATH: `${dirname(node)}${delimiter}${process.env.PATH}` },
  })
  try {
    totals.addVitestReport(JSON.parse(readFileSync(report, 'utf8')))
  } catch {
    console.error('vitest left no report.')
  } finally {
    rmSync(folder, { recursive: true, force: true })
  }
  return totals.settle('vitest', code)
}

async function checkPlatform() {
  const totals = new Totals()
  const code = await run(process.execPath, ['drill/main.mjs'], {
    onLine: (line) => totals.addDrillLine(line),
    showsOnlyFailure,
  })
  return totals.settle('The platform check', code)
}

/** A file of type tests passes if the compiler has nothing to say about it. */
async function testTypes() {
  const totals = new Totals()
  const complaints = new Set()
  const args = ['-p', '__test__/tsconfig.json', '--pretty', 'false']
  const code = await run(localCommand('tsc'), args, {
    onLine: (line) => complaints.add(line.split('(')[0].replaceAll('\\', '/')),
  })
  for (const name of readdirSync(`${root}__test__`, { recursive: true }).map(String)) {
    if (!name.endsWith('.test-d.ts')) continue
    if (complaints.has(`__test__/${name.replaceAll('\\', '/')}`)) totals.failed += 1
    else totals.passed += 1
  }
  return totals.settle('tsc', code)
}

async function timed(title, work) {
  const start = performance.now()
  const result = await work()
  const seconds = Math.round((performance.now() - start) / 1000)
  console.log(`== ${title}${result instanceof Totals ? `: ${result}` : ''} (${seconds} s)`)
  return result
}

const totals = new Totals()
const add = async (title, suite) => totals.add(await timed(title, suite))

/** Resolves with whether the addons were built. */
async function testPackage() {
  if (!(await timed('Build', buildAddons))) return false
  await add('Platform check', checkPlatform)
  await add('Type tests', testTypes)
  await add('TypeScript tests', () => testTypeScript(process.execPath))
  // The server depends on node:http and node:http2, which change between versions.
  const newestNode = process.env.TETRALOG_NEWEST_NODE
  if (newestNode) {
    const testServer = () => testTypeScript(newestNode, ['__test__/server'])
    await add('Server tests on the newest Node.js', testServer)
  }
  return true
}

/** Resolves with whether everything was built. */
async function testAll() {
  if (!(await build())) return false
  console.log('Compiling the tests and the last release. The first time takes some minutes.')
  const [hasAddons, isCompiled] = await Promise.all([testPackage(), compileRustTests()])
  if (isCompiled) await add('Rust tests', testRust)
  return hasAddons && isCompiled
}

if (!(await testAll())) totals.failed += 1
console.log(`\n${totals}`)
process.exitCode = totals.failed === 0 ? 0 : 1
