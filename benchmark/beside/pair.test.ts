import { expect, test } from 'vitest'
import { rowsOf } from './pair.js'

const values = (unit: string, ...numbers: number[]) =>
  numbers.map((value) => ({ measurement: unit, contender: 'store', unit, value }))

test('a higher rate and a lower time are both better, round by round', () => {
  const now = [...values('events/s', 20, 30), ...values('ms', 1, 8), ...values('KiB', 1)]
  const before = [...values('events/s', 10, 60), ...values('ms', 4, 4)]
  expect(rowsOf(now, before).map(({ unit, ratios }) => [unit, ratios])).toEqual([
    ['events/s', [2, 0.5]],
    ['ms', [4, 0.5]],
  ])
})
