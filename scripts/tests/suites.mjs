// @ts-check
// The project's test suites, as steps. Each function resolves with whether its suite has passed.
import { existsSync, mkdtempSync, readdirSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { ownPlatform } from '../platforms/list.mjs'
import { localCommand, root } from '../run.mjs'
import { scratch, step, stepWithTotals } from '../steps.mjs'
import { nameLeftOut } from '../systems/left-out.mjs'
import { hostTarget } from '../toolchain.mjs'
import { leftOutOf, slowestOf } from '../totals.mjs'
import { readReport, vitestArguments } from './vitest.mjs'

const quickProfile = () => ['--profile', 'quick', '--target', hostTarget()]

/**
 * With these arguments, test programs use the engine that was compiled for the addon. Another selection of packages
 * changes the features of dependencies, and compiles it again.
 */
export const workspace = () => [...quickProfile(), '--workspace']

/** @param {string[]} names */
export const testProgram = (...names) => [
  ...workspace(),
  ...names.flatMap((name) => ['--test', name]),
]

/** For tests that compile the engine a second time, and run for seconds. Optimising them would take minutes. */
export const unoptimised = () => [
  ...[...quickProfile(), '-p', 'tetralog-core'],
  ...['--config', 'profile.quick.package.tetralog-core.opt-level=0'],
]
export const unitTests = () => [...unoptimised(), '--lib']

/** @type {(what: string, args: readonly string[]) => Promise<boolean>} */
export const compileRust = (what, args) =>
  step(`Compile ${what}`, ['cargo', 'test', ...args, '--no-run'], { isInBackground: true })

/**
 * @param {string} title
 * @param {readonly string[]} args
 */
export function testRust(title, args, { isInBackground = false } = {}) {
  /** @type {Map<string | undefined, NodeJS.Timeout>} */
  const slow = new Map()
  // Many tests wait for the disk or for other threads.
  const threads = availableParallelism() * (isInBackground ? 1 : 2)
  return step(title, ['cargo', 'test', '--no-fail-fast', ...args], {
    countLine(totals, line) {
      totals.addCargoLine(line)
      const [, name] = line.split(' ')
      clearTimeout(slow.get(name))
      // Cargo's warning identifies a hanging test. A background test may just be slow, so its warning waits ten minutes.
      if (line.includes('has been running for over'))
        slow.set(name, setTimeout(console.log, isInBackground ? 600_000 : 0, line).unref())
    },
    isInBackground,
    env: { RUST_TEST_THREADS: process.env.RUST_TEST_THREADS ?? `${threads}` },
  })
}

/**
 * Runs vitest on dist/, which must be up to date, and names the tests that cannot run on this machine.
 *
 * @param {string} title
 * @param {import('./vitest.mjs').Selection} selection
 */
export function testTypeScript(title, selection) {
  const path = join(mkdtempSync(join(scratch, 'vitest-')), 'report.json')
  const system = ownPlatform()
  nameLeftOut(system)
  const args = [...vitestArguments(system, selection, path), '--reporter=minimal']
  return step(title, [process.execPath, ...args], {
    // Tests start thousands of processes and threads, and each would compile the package again.
    env: { TETRALOG_TEST_DIST: '1', NODE_COMPILE_CACHE: join(scratch, 'compiled') },
    showsOnlyFailure: false,
    count(totals) {
      if (!existsSync(path)) return
      const report = readReport(path, selection)
      totals.addVitestReport(report)
      const lines = ['The slowest files:', ...slowestOf(report, root), ...leftOutOf(report, root)]
      console.log(lines.join('\n'))
    },
  })
}

export const checkPlatform = () =>
  stepWithTotals('Platform check', [process.execPath, 'drill/main.mjs'])

/** Checks the types of all tests. A file of type tests passes if the compiler reports no error in it. */
export function testTypes() {
  const complaints = new Set()
  const args = ['-p', '__test__/tsconfig.json', '--pretty', 'false']
  return step('Type tests', [localCommand('tsc'), ...args], {
    onLine: (line) => complaints.add(line.split('(')[0]),
    count(totals) {
      for (const name of readdirSync(`${root}__test__`, { recursive: true }).map(String)) {
        if (!name.endsWith('.test-d.ts') || name.includes('node_modules')) continue
        if (complaints.has(`__test__/${name.replaceAll('\\', '/')}`)) totals.failed += 1
        else totals.passed += 1
      }
    },
  })
}
