// Totals of passed, failed and skipped tests, parsed from the output of the test runners. A runner that failed
// without naming a failed test, or that ran none, counts as one failure.
import { relative } from 'node:path'

const cargoTotals = /^test result: \w+\. (\d+) passed; (\d+) failed; (\d+) ignored;/

const FAILURE_LENGTH = 900

const failureOf = ({ fullName, failureMessages = [] }) =>
  `${fullName}: ${failureMessages.join(' ')}`.replaceAll(/\s+/g, ' ').slice(0, FAILURE_LENGTH)

export class Totals {
  passed = 0
  failed = 0
  skipped = 0
  /** One line for each failure whose cause is known. A long log is often cut, so its end repeats them. */
  failures = []

  /** Adds the totals in a line of `cargo test`, if it has any. */
  addCargoLine(line) {
    const found = cargoTotals.exec(line)
    if (!found) return
    this.passed += Number(found[1])
    this.failed += Number(found[2])
    this.skipped += Number(found[3])
  }

  /** Adds the totals in a line, if it is the last one of the platform check or of a script like `npm test`. */
  addClosingLine(line) {
    const found = /^(\d+) passed, (\d+) failed(?:, (\d+) skipped)?$/.exec(line)
    if (!found) return
    this.passed += Number(found[1])
    this.failed += Number(found[2])
    this.skipped += Number(found[3] ?? 0)
  }

  /** Adds the report of vitest's JSON reporter. */
  addVitestReport(report) {
    for (const { status, assertionResults: tests } of report.testResults) {
      const passed = tests.filter((test) => test.status === 'passed').length
      const failures = tests.filter((test) => test.status === 'failed').map(failureOf)
      const failed = failures.length
      this.failures.push(...failures)
      this.passed += passed
      this.skipped += tests.length - passed - failed
      // A file fails without a failed test if it cannot be loaded.
      this.failed += status === 'failed' ? Math.max(failed, 1) : failed
    }
  }

  add(totals) {
    this.passed += totals.passed
    this.failed += totals.failed
    this.skipped += totals.skipped
  }

  /** Counts one failure if a finished runner printed no totals, or if its exit code contradicts them. */
  settle(name, exitCode) {
    if (this.passed + this.failed === 0) {
      console.error(`${name} printed no totals (exit code ${exitCode}).`)
      this.failed += 1
    } else if (exitCode !== 0 && this.failed === 0) {
      console.error(`${name} ended with exit code ${exitCode} though no test failed.`)
      this.failed += 1
    }
    return this
  }

  toString() {
    const skipped = this.skipped > 0 ? `, ${this.skipped} skipped` : ''
    return `${this.passed} passed, ${this.failed} failed${skipped}`
  }
}

/** Returns a vitest report that has only the tests for which a function is true. */
export const withTests = (report, isKept) => ({
  testResults: report.testResults.map((file) => ({
    ...file,
    assertionResults: file.assertionResults.filter(isKept),
  })),
})

/**
 * Accounts for every skipped test of a vitest report: by the program that it needs if its title names one, as in
 * "(needs weed)", and otherwise by its file.
 */
export function leftOutOf(report, root) {
  const groups = new Map()
  for (const { name, assertionResults } of report.testResults) {
    for (const { status, fullName } of assertionResults) {
      if (status === 'passed' || status === 'failed') continue
      const [, needed] = /.*\(needs ([^)]+)\)/.exec(fullName) ?? []
      const group = needed ? `that need ${needed}` : `in ${relative(root, name)}`
      groups.set(group, [...(groups.get(group) ?? []), fullName])
    }
  }
  return [...groups].map(
    ([group, names]) =>
      `Left out: ${names.length} of the tests ${group}${names.length > 1 ? ', such as' : ':'} "${names[0]}".`,
  )
}

/** Lists the ten files of a vitest report that took longest. A file that ran in several modes counts with its sum. */
export function slowestOf(report, root) {
  const times = new Map()
  for (const { name, startTime, endTime } of report.testResults)
    times.set(name, (times.get(name) ?? 0) + endTime - startTime)
  return [...times]
    .sort(([, one], [, other]) => other - one)
    .slice(0, 10)
    .map(([name, ms]) => `${`${Math.round(ms / 1000)}`.padStart(6)} s  ${relative(root, name)}`)
}
