// @ts-check
// Runs the project's own tests on another system. vitest itself runs on that system, in the clone, with the package's addon.
import { existsSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { root } from '../run.mjs'
import { Totals } from '../totals.mjs'
import { npmPackage, workFolder } from './fetch.mjs'
import { exclusionsOn } from './left-out.mjs'
import { start } from './start.mjs'

/** The other tests of buckets need an S3 server or a loop device, or use no files. */
const BUCKET_TESTS =
  'cold-keeping cold-reading commands folder format location module purging repairing restoring uploading'

/** The tests in other folders start compilers or depend on Linux. */
export const PORTABLE_TESTS = [
  ...['__test__/store', '__test__/unit'],
  ...BUCKET_TESTS.split(' ').map((name) => `__test__/bucket/${name}.test.ts`),
]

/**
 * Returns the path of rolldown's addon for a platform, with which vitest compiles the tests.
 *
 * @param {string} platform
 */
async function compilerFor(platform) {
  const { version } = JSON.parse(readFileSync(`${root}node_modules/rolldown/package.json`, 'utf8'))
  const folder = await npmPackage(`@rolldown/binding-${platform}`, version)
  return join(folder, readdirSync(folder).find((name) => name.endsWith('.node')) ?? '')
}

/**
 * @param {import('./list.mjs').System} system
 * @param {import('./list.mjs').Node} node Its environment selects the addon.
 * @param {readonly string[]} files Parts of the paths of test files.
 */
export async function runTests(system, node, files) {
  const report = join(workFolder, `report-${system.name}.json`)
  rmSync(report, { force: true })
  const timeout = system.isEmulated ? 600_000 : 120_000
  const args = [
    ...['node_modules/vitest/vitest.mjs', 'run', '--project=default', '--project=isolated'],
    ...files,
    ...exclusionsOn(system.name),
    ...['--reporter=default', '--reporter=json', `--outputFile.json=${report}`],
  ]
  const env = {
    ...node.env,
    TETRALOG_TEST_TIMEOUT: `${timeout}`,
    NAPI_RS_NATIVE_LIBRARY_PATH: await compilerFor(system.platform),
  }
  const { code } = await start({ ...node, env }, args, root)
  const totals = new Totals()
  if (existsSync(report)) totals.addVitestReport(JSON.parse(readFileSync(report, 'utf8')))
  return totals.settle('vitest', code)
}
