// @ts-check
// The tests of `npm test`: every feature, in Rust and in TypeScript.
import { allOf } from '../steps.mjs'
import { ENGINE, PROJECTS } from './selection.mjs'
import {
  checkPlatform,
  compileRust,
  testProgram,
  testRust,
  testTypeScript,
  testTypes,
  unitTests,
} from './suites.mjs'

async function testPackage() {
  await checkPlatform()
  await testTypes()
  await testTypeScript('TypeScript tests', { projects: PROJECTS.main, tagged: false })
}

/**
 * Compiles in the time in which the TypeScript tests wait. The Rust tests have timeouts, so they run only after those.
 *
 * @param {Promise<unknown> | false} packageTests
 */
async function testEngine(packageTests) {
  if (!(await compileRust("the engine's tests", testProgram(ENGINE)))) return
  if (!(await compileRust('the Rust unit tests', unitTests()))) return
  await packageTests
  await allOf([
    testRust('Rust tests: engine', testProgram(ENGINE)),
    testRust('Rust tests: units', unitTests()),
  ])
}

/** @param {import('../steps.mjs').Parts} parts */
export async function runQuickTests(parts) {
  const packageTests = parts.package && testPackage()
  await allOf([packageTests, parts.engine && testEngine(packageTests)])
}
