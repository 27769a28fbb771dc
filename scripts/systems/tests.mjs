// @ts-check
// Runs the project's own tests on another system. vitest itself runs on that system, in the clone, with the package's addon.

import { existsSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { ownPlatform } from '../platforms/list.mjs'
import { root } from '../run.mjs'
import { PROJECTS, STORE_TESTS, UNIT_TESTS } from '../tests/selection.mjs'
import { readReport, vitestArguments } from '../tests/vitest.mjs'
import { Totals } from '../totals.mjs'
import { npmPackage, workFolder } from './fetch.mjs'
import { guest, nameLeftOut } from './left-out.mjs'
import { start } from './start.mjs'

const WINE_PRELOAD = `${root}scripts/systems/wine-preload.cjs`

/** The other tests of buckets need an S3 server or a loop device, or use no files. */
const BUCKET_TESTS =
  'cold-keeping cold-reading commands folder format location module purging repairing restoring uploading'

/** The files whose slow tests run too. Those of the others would take hours in an emulator. */
export const API_TESTS = [
  ...STORE_TESTS,
  UNIT_TESTS,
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
 * @param {{ files?: readonly string[], tagged?: boolean }} tests
 */
export async function runTests(system, node, tests) {
  const report = join(workFolder, `report-${system.name}.json`)
  rmSync(report, { force: true })
  const timeout = system.isEmulated ? 600_000 : 120_000
  const selection = { projects: PROJECTS.main, ...tests }
  const name = system.platform === ownPlatform() ? system.name : guest(system.platform)
  nameLeftOut(name)
  const args = [...vitestArguments(name, selection, report), '--reporter=default']
  const env = {
    ...node.env,
    // Some tests change to another drive, so these paths name theirs.
    ...(system.platform.startsWith('win32') && {
      NODE_OPTIONS: `--require="Z:${WINE_PRELOAD}"`,
      TETRALOG_ADDON: `Z:${node.env?.TETRALOG_ADDON}`,
    }),
    TETRALOG_TEST_TIMEOUT: `${timeout}`,
    NAPI_RS_NATIVE_LIBRARY_PATH: await compilerFor(system.platform),
  }
  const { code } = await start({ ...node, env }, args, root)
  const totals = new Totals()
  if (existsSync(report)) totals.addVitestReport(readReport(report, selection))
  return totals.settle('vitest', code)
}
