import { expect, test } from 'vitest'
import { variantName, variants } from '../commands/names.js'
import type { Kind } from '../measurement.js'
import { commandsTable, latencyTable } from './commands.js'

const header = {
  date: '2027-01-01T00:00:00.000Z',
  machine: { cpu: 'a processor', cores: 2, memoryGiB: 8, system: 'Linux', fileSystem: 'ext4' },
  versions: { node: 'v22.12.0', tetralog: '0.1.0', build: 'release' },
}

function rowsOf(...rates: [measurement: string, contender: string, median: number][]): string[] {
  const results = rates.map(([measurement, contender, median]) => {
    const kind: Kind = contender.startsWith('Tetralog') ? 'tetralog' : 'peer'
    return { measurement, contender, median, kind, unit: 'commands/s', size: '' } as const
  })
  return commandsTable({ ...header, results }, ['orders'])
    .split('\n')
    .slice(4)
}

test('each other store has a row with its best setup, whoever wins', () => {
  const rows = rowsOf(
    ['orders', 'Tetralog', 300],
    ['orders', 'PostgreSQL 15, pool of 8', 50],
    ['orders', 'PostgreSQL 15, pool of 24', 100],
    ['orders', 'Redis 7', 600],
    ['orders', 'Redis 7, auto-pipelining', 400],
  )
  expect(rows).toEqual([
    '| orders | **300 commands/s** | PostgreSQL 15, pool of 24 | 100 commands/s | 3.0 times faster |',
    '| | 300 commands/s | Redis 7 | **600 commands/s** | 2.0 times slower |',
  ])
})

test('a store with a cache has a row of its own', () => {
  const rows = rowsOf(
    ['orders', 'Tetralog', 300],
    ['orders', 'Redis 7', 100],
    ['orders', variantName('Redis 7', variants.cache), 400],
    ['orders', variantName('Redis 7, auto-pipelining', variants.cache), 600],
  )
  expect(rows).toEqual([
    '| orders | **300 commands/s** | Redis 7 | 100 commands/s | 3.0 times faster |',
    '| | 300 commands/s | Redis 7 with a cache, auto-pipelining | **600 commands/s** | 2.0 times slower |',
  ])
})

test('commands as the guides teach are compared with plain ones, even if they are faster', () => {
  const rows = rowsOf(
    ['orders', 'Tetralog', 300],
    ['orders', variantName('Tetralog', variants.guided), 600],
    ['orders', 'Redis 7', 100],
  )
  expect(rows).toEqual([
    '| orders | **300 commands/s** | Redis 7 | 100 commands/s | 3.0 times faster |',
    '| orders, as the guides teach | **600 commands/s** | plain Tetralog | 300 commands/s | 2.0 times faster |',
  ])
})

test('rates that are nearly equal have no winner', () => {
  expect(rowsOf(['orders', 'Tetralog', 102], ['orders', 'Redis 7', 100])).toEqual([
    '| orders | 102 commands/s | Redis 7 | 100 commands/s | tied |',
  ])
})

test('a measurement without another store says so, and other subjects are left out', () => {
  const rows = rowsOf(['orders', 'Tetralog', 300], ['coupons', 'Tetralog', 200])
  expect(rows).toEqual([expect.stringContaining('| orders | 300 commands/s | not measured |')])
})

test("a single caller's rates become times, in which the shorter one wins", () => {
  const rates: [string, string, number, number][] = [
    ['orders, connected, 64 callers', 'Tetralog', 9000, 9000],
    ['orders, connected, 1 caller', 'Tetralog', 2000, 2100],
    ['orders, connected, 1 caller', 'PostgreSQL 15, pool of 8', 1000, 1100],
    ['orders, connected, 1 caller', 'PostgreSQL 15, pool of 24', 500, 600],
    ['orders, connected, 1 caller', 'Redis 7', 1000, 2050],
  ]
  const results = rates.map(([measurement, contender, median, highest]) => {
    const kind: Kind = contender === 'Tetralog' ? 'tetralog' : 'peer'
    const spread: [number, number] = [median, highest]
    return { measurement, contender, median, spread, kind, unit: 'commands/s', size: '' } as const
  })
  expect(
    latencyTable({ ...header, results })
      .split('\n')
      .slice(4),
  ).toEqual([
    '| orders, connected | **0.50 ms** | PostgreSQL 15, pool of 8 | 1.00 ms | 2.0 times faster |',
    '| | 0.50 ms | Redis 7 | 1.00 ms | 2.0 times faster (uncertain) |',
  ])
})
