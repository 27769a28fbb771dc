// Builds, runs every test of the project and ends with the line "N passed, N failed". A suite that passes prints one line.
import { execFileSync } from 'node:child_process'
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { availableParallelism, tmpdir } from 'node:os'
import { delimiter, dirname, join } from 'node:path'
import { build } from './build.mjs'
import { buildReleases } from './build-release.mjs'
import { localCommand, root, run } from './run.mjs'
import { leftOutOf, Totals } from './totals.mjs'

// With this profile and these packages, the test programs use the engine that was compiled for the addon. Another selection
// of packages changes the features of dependencies, and compiles it again.
const WORKSPACE = ['--profile', 'quick', '--workspace']
/** Unit tests compile the engine a second time, and run for seconds. Optimising them would take minutes. */
const UNIT_TESTS = [
  ...['--profile', 'quick', '-p', 'tetralog-core', '--lib'],
  ...['--config', 'profile.quick.package.tetralog-core.opt-level=0'],
]
/** This program has no timeouts, so it can run while others take the processor. */
const SIMULATED = 'simulated'
const showsOnlyFailure = true

const testProgram = (name) => [...WORKSPACE, '--test', name]

/** The names of all test programs. The bindings have their tests in TypeScript. */
function testPrograms() {
  const words = ['metadata', '--no-deps', '--format-version', '1']
  const { packages } = JSON.parse(execFileSync('cargo', words, { cwd: root, encoding: 'utf8' }))
  return packages
    .flatMap(({ targets }) => targets)
    .filter(({ kind }) => kind.includes('test'))
    .map(({ name }) => name)
}

async function compileRustTests() {
  for (const args of [testProgram('*'), UNIT_TESTS]) {
    const options = { showsOnlyFailure, isInBackground: true }
    if ((await run('cargo', ['test', ...args, '--no-run'], options)) !== 0) return false
  }
  return true
}

/** Builds the addon with injectable disk errors, and passes its path to the tests. Resolves with false if that fails. */
async function buildFaults() {
  const onLine = (path) => {
    process.env.TETRALOG_FAULTS_ADDON = path
  }
  const args = ['scripts/build-faults.mjs']
  return (await run(process.execPath, args, { onLine, showsOnlyFailure })) === 0
}

async function runCargo(args, { isInBackground = false } = {}) {
  const totals = new Totals()
  const slow = new Map()
  // Many tests wait for the disk or for other threads.
  const threads = availableParallelism() * (isInBackground ? 1 : 2)
  const code = await run('cargo', ['test', ...args, '--no-fail-fast'], {
    onLine(line) {
      totals.addCargoLine(line)
      const [, name] = line.split(' ')
      clearTimeout(slow.get(name))
      // Cargo's warning identifies a hanging test. A background test may just be slow, so its warning waits ten minutes.
      if (line.includes('has been running for over'))
        slow.set(name, setTimeout(console.log, isInBackground ? 600_000 : 0, line).unref())
    },
    showsOnlyFailure,
    isInBackground,
    env: { RUST_TEST_THREADS: process.env.RUST_TEST_THREADS ?? `${threads}` },
  })
  return totals.settle('cargo test', code)
}

/** Runs the other Rust tests side by side, and counts those of `simulated` with them. */
async function testRust(simulated) {
  const totals = new Totals()
  const programs = testPrograms().filter((name) => name !== SIMULATED)
  const others = [...programs.map(testProgram), UNIT_TESTS, [...WORKSPACE, '--doc']]
  for (const part of await Promise.all([simulated, ...others.map((args) => runCargo(args))]))
    totals.add(part)
  return totals
}

async function testTypeScript(node, args = []) {
  const folder = mkdtempSync(join(tmpdir(), 'tetralog-report-'))
  const report = join(folder, 'report.json')
  const reporters = ['--reporter=minimal', '--reporter=json', `--outputFile.json=${report}`]
  const totals = new Totals()
  const code = await run(node, ['node_modules/vitest/vitest.mjs', 'run', ...args, ...reporters], {
    env: { PATH: `${dirname(node)}${delimiter}${process.env.PATH}`, TETRALOG_TEST_DIST: '1' },
  })
  try {
    const results = JSON.parse(readFileSync(report, 'utf8'))
    totals.addVitestReport(results)
    for (const line of leftOutOf(results)) console.log(line)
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

/** A file of type tests passes if the compiler reports no error in it. */
async function testTypes() {
  const totals = new Totals()
  const complaints = new Set()
  const args = ['-p', '__test__/tsconfig.json', '--pretty', 'false']
  const code = await run(localCommand('tsc'), args, {
    onLine: (line) => complaints.add(line.split('(')[0].replaceAll('\\', '/')),
  })
  for (const name of readdirSync(`${root}__test__`, { recursive: true }).map(String)) {
    if (!name.endsWith('.test-d.ts') || name.includes('node_modules')) continue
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
async function testPackage(builds) {
  if ((await timed('Build', () => Promise.all(builds))).includes(false)) return false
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
  console.log('Compiling the tests and earlier releases. The first time takes some minutes.')
  // This comes first, because it copies Cargo's folder before it returns.
  const release = buildReleases()
  const faults = buildFaults()
  // These two use the time in which the TypeScript tests wait.
  const compiled = faults.then(compileRustTests)
  const simulated = compiled.then(
    (isCompiled) => isCompiled && runCargo(testProgram(SIMULATED), { isInBackground: true }),
  )
  const [hasAddons, isCompiled] = await Promise.all([testPackage([release, faults]), compiled])
  if (isCompiled) await add('Rust tests', () => testRust(simulated))
  return hasAddons && isCompiled
}

if (!(await testAll())) totals.failed += 1
console.log(`\n${totals}`)
process.exitCode = totals.failed === 0 ? 0 : 1
