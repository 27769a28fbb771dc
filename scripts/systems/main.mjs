// @ts-check
// The program behind `npm run test:systems`: installs the package file in an empty project, and runs the README's example and
// the platform check on each system that can run here, or on the named ones. Ends with the line "N passed, N failed".
//
//   --package FILE   tests this package file instead of packing the clone
//   --quick          builds outdated addons with the quick profile
//   --tests          runs the TypeScript tests of `npm test` too, and the slow tests of the API
//   --engine         runs the engine's Rust tests too, for `portable` and Windows
//   --test PART      runs only the test files with this text in their path; may be repeated
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { addonOf, ownPlatform } from '../platforms/list.mjs'
import { fail } from '../run.mjs'
import { Totals } from '../totals.mjs'
import { Missing, workFolder } from './fetch.mjs'
import { systems } from './list.mjs'
import { addQuickAddons, exampleOf, install, pack, portableAddon } from './project.mjs'
import { start } from './start.mjs'
import { API_TESTS, runTests } from './tests.mjs'

/** @import { Node, System } from './list.mjs' */

function readArguments() {
  try {
    return parseArgs({
      allowPositionals: true,
      options: {
        package: { type: 'string' },
        quick: { type: 'boolean', default: false },
        tests: { type: 'boolean' },
        engine: { type: 'boolean' },
        test: { type: 'string', multiple: true },
      },
    })
  } catch {
    return fail('The options are --package FILE, --quick, --tests, --engine and --test PART.')
  }
}

const { values, positionals: named } = readArguments()
const names = systems.map(({ name }) => name)
const unknown = named.find((name) => !names.includes(name))
if (unknown !== undefined) fail(`There is no system ${unknown}, only ${names.join(', ')}.`)
if (ownPlatform() !== 'linux-x64-gnu') {
  fail('Other systems run on Linux with glibc on x64: "node drill/main.mjs" tests this machine.')
}
// npm starts scripts at the root of the project.
const packageFile = values.package && resolve(process.env.INIT_CWD ?? '.', values.package)
if (packageFile && !existsSync(packageFile)) fail(`There is no package file ${packageFile}.`)

const totals = new Totals()
/** @type {string[]} One line for each system. */
const summary = []

/**
 * Leaves a system out if something that it needs is missing. That is a failure if the system was asked for by name.
 *
 * @param {System} system
 * @param {unknown} error
 */
function leaveOut(system, error) {
  if (!(error instanceof Missing)) throw error
  summary.push(`${system.name} is left out. ${error.message}`)
  if (named.length > 0) totals.failed += 1
  else totals.skipped += 1
}

/** @type {(node: Node, project: string, installed: string) => Promise<Totals>} */
async function runExample(node, project, installed) {
  const { source, printed } = exampleOf(installed)
  const folder = mkdtempSync(join(project, 'example-'))
  writeFileSync(join(folder, 'example.mjs'), source)
  const { code, output } = await start(node, ['example.mjs'], folder)
  const result = new Totals()
  if (code === 0 && output === printed) result.passed += 1
  else result.failed += 1
  return result
}

/** @type {(node: Node, project: string) => Promise<Totals>} */
async function runDrill(node, project) {
  const { code, output } = await start(node, ['node_modules/tetralog/drill/main.mjs'], project)
  const result = new Totals()
  for (const line of output.split('\n')) result.addClosingLine(line)
  return result.settle('The platform check', code)
}

/** @type {(system: System, plain: Node, project: string, installed: string) => Promise<void>} */
async function trySystem(system, plain, project, installed) {
  console.log(`\n== ${system.name}, ${system.how}`)
  const portable = system.name === 'portable' ? await portableAddon() : undefined
  /** @param {string | undefined} addon If undefined, the package selects its own. */
  const nodeWith = (addon) => ({ ...plain, env: { ...plain.env, TETRALOG_ADDON: addon } })
  /** @type {string[]} */
  const parts = []
  /** @type {(part: string, result: Totals) => void} */
  const note = (part, result) => {
    totals.add(result)
    parts.push(`${part} ${result}`)
  }
  note('example', await runExample(nodeWith(portable), project, installed))
  note('platform check', await runDrill(nodeWith(portable), project))
  try {
    const node = nodeWith(portable ?? join(installed, addonOf(system)))
    if (values.test) note('tests', await runTests(system, node, { files: values.test }))
    else if (values.tests) {
      note('tests', await runTests(system, node, { tagged: false }))
      note('slow tests', await runTests(system, node, { files: API_TESTS, tagged: true }))
    }
    if (values.engine && system.testEngine) note('engine', await system.testEngine(plain))
  } finally {
    summary.push(`${system.name}, ${system.how}: ${parts.join('; ')}`)
  }
}

mkdirSync(workFolder, { recursive: true })
/** @type {Map<System, Node>} */
const ready = new Map()
for (const system of systems.filter(({ name }) => named.length === 0 || named.includes(name))) {
  try {
    ready.set(system, await system.prepare())
  } catch (error) {
    leaveOut(system, error)
  }
}

if (ready.size > 0) {
  const project = mkdtempSync(join(tmpdir(), 'tetralog-systems-'))
  process.on('exit', () => rmSync(project, { recursive: true, force: true }))
  const platforms = [...new Set([...ready.keys()].map(({ platform }) => platform))]
  const installed = await install(
    project,
    packageFile || (await pack(project, platforms, values.quick)),
  )
  if (values.quick && !packageFile) await addQuickAddons(installed, platforms)
  for (const [system, node] of ready) {
    await trySystem(system, node, project, installed).catch((error) => leaveOut(system, error))
  }
}
console.log(`\n${summary.join('\n')}\n\n${totals}`)
process.exitCode = totals.failed === 0 ? 0 : 1
