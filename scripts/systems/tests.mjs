// @ts-check
// Runs the project's own tests on a system: vitest itself runs there, in the clone, with the addon of the package.
import { existsSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { root } from '../run.mjs'
import { Totals } from '../totals.mjs'
import { cache, npmPackage } from './fetch.mjs'
import { LEFT_OUT } from './left-out.mjs'
import { start } from './start.mjs'

/** The others start compilers, or look into Linux. */
export const TEST_FOLDERS = ['__test__/store', '__test__/unit']

/**
 * Gives the addon of rolldown, with which vitest compiles the tests.
 *
 * @param {string} platform
 */
function compilerFor(platform) {
  const { version } = JSON.parse(readFileSync(`${root}node_modules/rolldown/package.json`, 'utf8'))
  const folder = npmPackage(`@rolldown/binding-${platform}`, version)
  return join(folder, readdirSync(folder).find((name) => name.endsWith('.node')) ?? '')
}

/**
 * @param {import('./list.mjs').System} system
 * @param {import('./list.mjs').Node} node Its variables name the addon.
 * @param {readonly string[]} files Parts of the paths of test files.
 */
export async function runTests(system, node, files) {
  const leftOut = LEFT_OUT.filter(({ systems }) => systems.includes(system.name))
  for (const { test, reason } of leftOut) console.log(`Left out: "${test}". ${reason}`)
  const names = leftOut.map(({ test }) => test.replace(/[^\w ]/g, '\\$&'))
  const report = join(cache, `report-${system.name}.json`)
  rmSync(report, { force: true })
  const timeout = system.isEmulated ? 600_000 : 120_000
  const args = [
    ...[
      'node_modules/vitest/vitest.mjs',
      'run',
      '--project=default',
      '--project=isolated',
      ...files,
    ],
    ...['--reporter=default', '--reporter=json', `--outputFile.json=${report}`],
    ...(names.length > 0 ? [`--testNamePattern=^(?!.*(${names.join('|')}))`] : []),
  ]
  const env = {
    ...node.env,
    TETRALOG_TEST_TIMEOUT: `${timeout}`,
    NAPI_RS_NATIVE_LIBRARY_PATH: compilerFor(system.platform),
  }
  const { code } = await start({ ...node, env }, args, root)
  const totals = new Totals()
  if (existsSync(report)) totals.addVitestReport(JSON.parse(readFileSync(report, 'utf8')))
  return totals.settle('vitest', code)
}
