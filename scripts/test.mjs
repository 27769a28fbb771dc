// Builds, runs every test of the project and ends with the line "N passed, N failed".
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { delimiter, dirname, join } from 'node:path'
import { build } from './build.mjs'
import { buildRelease, UPGRADED_FROM } from './build-release.mjs'
import { localCommand, root, run } from './run.mjs'
import { Totals } from './totals.mjs'

const CARGO_TEST = ['test', '--workspace']

function heading(text) {
  console.log(`\n== ${text}`)
}

async function testRust() {
  heading('Rust tests')
  const totals = new Totals()
  const code = await run('cargo', [...CARGO_TEST, '--no-fail-fast'], {
    onLine: (line) => totals.addCargoLine(line),
  })
  return totals.settle('cargo test', code)
}

/** With a way, the tests reach their stores over the link. */
function testTypeScript(way) {
  heading(way === undefined ? 'TypeScript tests' : `TypeScript tests, with ${way} stores`)
  return runVitest(localCommand('vitest'), ['run'], { TETRALOG_WAY: way })
}

/** The server depends on node:http and node:http2, which change between versions. */
function testServerWith(node) {
  heading(`The server's tests, with ${node}`)
  const args = [`${root}node_modules/vitest/vitest.mjs`, 'run', '__test__/server']
  return runVitest(node, args, { PATH: `${dirname(node)}${delimiter}${process.env.PATH}` })
}

async function runVitest(command, args, env) {
  const folder = mkdtempSync(join(tmpdir(), 'tetralog-report-'))
  const report = join(folder, 'report.json')
  const totals = new Totals()
  const code = await run(
    command,
    [...args, '--reporter=default', '--reporter=json', `--outputFile.json=${report}`],
    { env },
  )
  try {
    totals.addVitestReport(JSON.parse(readFileSync(report, 'utf8')))
  } catch {
    console.error('vitest left no report.')
  } finally {
    rmSync(folder, { recursive: true, force: true })
  }
  return totals.settle('vitest', code)
}

async function runDrill() {
  heading('The drill')
  const totals = new Totals()
  const code = await run(process.execPath, ['drill/main.mjs'], {
    onLine: (line) => totals.addDrillLine(line),
  })
  return totals.settle('The drill', code)
}

function typeTestFiles() {
  if (!existsSync(`${root}__test__`)) return []
  const names = readdirSync(`${root}__test__`, { recursive: true }).map(String)
  return names.filter((name) => name.endsWith('.test-d.ts')).sort()
}

/** A file of type tests passes if the compiler has nothing to say about it. */
async function testTypes() {
  heading('Type tests')
  const totals = new Totals()
  const complaints = new Set()
  const code = await run(
    localCommand('tsc'),
    ['-p', '__test__/tsconfig.json', '--pretty', 'false'],
    {
      onLine: (line) => complaints.add(line.split('(')[0].replaceAll('\\', '/')),
    },
  )
  for (const name of typeTestFiles()) {
    const failed = complaints.has(`__test__/${name.replaceAll('\\', '/')}`)
    console.log(` ${failed ? '✗' : '✓'} ${name}`)
    if (failed) totals.failed += 1
    else totals.passed += 1
  }
  return totals.settle('tsc', code)
}

async function test() {
  const totals = new Totals()
  if ((await build()) && (await buildRelease(UPGRADED_FROM))) {
    // The compiler uses the time in which the first tests wait. The last tests need its build directory.
    const compiled = run('cargo', [...CARGO_TEST, '--no-run', '--quiet'], { isBackground: true })
    for (const way of ['shared', 'connected']) totals.add(await testTypeScript(way))
    const newestNode = process.env.TETRALOG_NEWEST_NODE
    if (newestNode) totals.add(await testServerWith(newestNode))
    for (const runner of [runDrill, testTypes]) totals.add(await runner())
    await compiled
    totals.add(await testRust())
    totals.add(await testTypeScript())
  } else {
    totals.failed += 1
  }
  console.log(`\n${totals}`)
  return totals.failed === 0
}

process.exitCode = (await test()) ? 0 : 1
