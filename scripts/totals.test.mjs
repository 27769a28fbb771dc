import { describe, expect, test, vi } from 'vitest'
import { leftOutOf, slowestOf, Totals, withTests } from './totals.mjs'

/** A report with a file of five tests that have passed, and these other files. */
const vitestReport = (...files) => ({
  testResults: [
    { status: 'passed', assertionResults: Array(5).fill({ status: 'passed', tags: [] }) },
    ...files,
  ],
})

describe('totals', () => {
  test('count only the last line of the platform check', () => {
    const totals = new Totals()
    for (const line of [
      'ok    a check (1 ms)',
      '      5 passed, 5 failed',
      '18 passed, 1 failed',
    ]) {
      totals.addClosingLine(line)
    }
    expect(`${totals}`).toBe('18 passed, 1 failed')
  })

  test('add up all runs of cargo test', () => {
    const totals = new Totals()
    for (const line of [
      'running 12 tests',
      'test result: ok. 10 passed; 0 failed; 2 ignored; 0 measured; 0 filtered out',
      'test result: FAILED. 3 passed; 1 failed; 0 ignored; 0 measured; 0 filtered out',
    ]) {
      totals.addCargoLine(line)
    }
    expect(String(totals.settle('cargo test', 101))).toBe('13 passed, 1 failed, 2 skipped')
  })

  test('count a file of tests that could not be loaded as a failure', () => {
    const totals = new Totals()
    const broken = { status: 'failed', assertionResults: [] }
    totals.addVitestReport(vitestReport(broken))
    expect(String(totals.settle('vitest', 1))).toBe('5 passed, 1 failed')
  })

  test('count a failed test once', () => {
    const totals = new Totals()
    const file = { status: 'failed', assertionResults: [{ status: 'failed' }] }
    totals.addVitestReport(vitestReport(file))
    expect(String(totals.settle('vitest', 1))).toBe('5 passed, 1 failed')
  })

  test('do not count the tests of another selection as skipped', () => {
    const totals = new Totals()
    const assertionResults = [[], ['slow']].map((tags) => ({ status: 'skipped', tags }))
    const report = vitestReport({ status: 'passed', assertionResults })
    totals.addVitestReport(withTests(report, ({ tags }) => tags.length === 0))
    expect(String(totals)).toBe('5 passed, 0 failed, 1 skipped')
  })

  test('count a runner that died, or that ran nothing, as a failure', () => {
    const complain = vi.spyOn(console, 'error').mockImplementation(() => undefined)
    expect(String(new Totals().settle('cargo test', 0))).toBe('0 passed, 1 failed')
    const totals = new Totals()
    totals.addVitestReport(vitestReport())
    expect(String(totals.settle('vitest', 139))).toBe('5 passed, 1 failed')
    complain.mockRestore()
  })
})

test('skipped tests are named by the program that they need, or by their file', () => {
  const assertionResults = [
    { status: 'skipped', fullName: 'S3 (needs weed) lists' },
    { status: 'skipped', fullName: 'S3 (needs weed) deletes' },
    { status: 'skipped', fullName: 'only on Windows' },
    { status: 'passed', fullName: 'NATS (needs nats-server) appends' },
  ]
  expect(
    leftOutOf(vitestReport({ name: '/clone/a.test.ts', assertionResults }), '/clone/'),
  ).toEqual([
    'Left out: 2 of the tests that need weed, such as "S3 (needs weed) lists".',
    'Left out: 1 of the tests in a.test.ts: "only on Windows".',
  ])
})

test('the slowest files are listed with their time in all modes', () => {
  const file = (name, seconds) => ({
    name: `/clone/${name}`,
    startTime: 5000,
    endTime: 5000 + seconds * 1000,
  })
  const quick = Array.from({ length: 20 }, (_, nth) => file(`quick-${nth}`, 1))
  const lines = slowestOf(
    { testResults: [...quick, file('twice', 4), file('once', 6), file('twice', 3)] },
    '/clone/',
  )
  expect(lines.slice(0, 2)).toEqual(['     7 s  twice', '     6 s  once'])
  expect(lines).toHaveLength(10)
})

test('a failed test is described in one line', () => {
  const failed = { status: 'failed', fullName: 'it works', failureMessages: ['Error: no\n  at x'] }
  const totals = new Totals()
  totals.addVitestReport({ testResults: [{ status: 'failed', assertionResults: [failed] }] })
  expect(totals.failures).toEqual(['it works: Error: no at x'])
})
