// @ts-check
// The tests that `npm run test:all` adds to those of `npm test`.
import { execFileSync } from 'node:child_process'
import { root } from '../run.mjs'
import { allOf, step, stepWithTotals } from '../steps.mjs'
import { ENGINE, PROJECTS } from './selection.mjs'
import { compileRust, testProgram, testRust, testTypeScript, workspace } from './suites.mjs'

const node = process.execPath
const isLinux = process.platform === 'linux'

/** This program has no timeouts, so it can run while others take the processor. */
const SIMULATED = 'simulated'

/** The names of all test programs. The bindings have their tests in TypeScript. */
function testPrograms() {
  const words = ['metadata', '--no-deps', '--format-version', '1']
  /** @type {{ packages: { targets: { name: string, kind: string[] }[] }[] }} */
  const { packages } = JSON.parse(execFileSync('cargo', words, { cwd: root, encoding: 'utf8' }))
  return packages
    .flatMap(({ targets }) => targets)
    .filter(({ kind }) => kind.includes('test'))
    .map(({ name }) => name)
}

/** Builds an addon with injectable disk errors, and passes its path to the tests. */
function buildFaults() {
  return step('Build the addon with faults', [node, 'scripts/build-faults.mjs'], {
    onLine(path) {
      process.env.TETRALOG_FAULTS_ADDON = path
    },
  })
}

async function simulate() {
  /** @type {(title: string, ...args: string[]) => Promise<boolean>} */
  const run = (title, ...args) => stepWithTotals(title, [node, 'scripts/simulate.mjs', ...args])
  await testTypeScript('Simulation with real processes', { projects: PROJECTS.simulation })
  await run('Deterministic simulation', '--seeds', '1-300')
  await run('Deterministic simulation: seeds repeat', '--seeds', '301-320', '--twice')
}

async function testPackage() {
  await testTypeScript('TypeScript tests with tags', { projects: PROJECTS.main, tagged: true })
  await testTypeScript('TypeScript tests over RPC', { projects: PROJECTS.overRpc })
  if (isLinux) await simulate()
}

/**
 * Compiles in the time in which the TypeScript tests wait. Tests with timeouts run only after those.
 *
 * @param {Promise<unknown> | false} packageTests
 */
async function testEngine(packageTests) {
  const programs = testPrograms().filter((name) => name !== ENGINE)
  if (!(await compileRust('the other Rust test programs', testProgram(...programs)))) return
  const background = { isInBackground: true }
  const simulated = testRust(`Rust tests: ${SIMULATED}`, testProgram(SIMULATED), background)
  await packageTests
  await allOf([
    simulated,
    ...programs
      .filter((name) => name !== SIMULATED)
      .map((name) => testRust(`Rust tests: ${name}`, testProgram(name))),
  ])
}

/** @param {import('../steps.mjs').Parts} parts */
export async function runOtherTests(parts) {
  if (!isLinux)
    console.log(
      'Left out: the simulations and the Rust tests with crashes and many files, which need Linux.',
    )
  // Cargo does one build at a time, and the TypeScript tests wait for this one.
  const isReady = parts.package && (!isLinux || (await buildFaults()))
  const packageTests = isReady && testPackage()
  await allOf([packageTests, parts.engine && isLinux && testEngine(packageTests)])
  if (parts.engine) await testRust('Rust tests: documentation', [...workspace(), '--doc'])
}
