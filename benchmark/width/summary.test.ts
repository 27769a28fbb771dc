import { expect, test } from 'vitest'
import type { Kind, Result, Unit } from '../measurement.js'
import { leadsOf, summaryOf } from './summary.js'

const rowOf = (measurement: string, unit: Unit, sides: [Kind, number][]): Result[] =>
  sides.map(([kind, median]) => {
    return { measurement, unit, kind, median, contender: `side ${median}`, size: '', rounds: [] }
  })

test('the summary compares with the best rival, also where less is better, and ignores controls', () => {
  const results = [
    ...rowOf('a rate', 'calls/s', [
      ['tetralog', 8],
      ['peer', 1],
      ['peer', 2],
      ['control', 100],
    ]),
    ...rowOf('a time', 'ms', [
      ['tetralog', 16],
      ['peer', 1],
      ['peer', 32],
    ]),
    ...rowOf('no rival', 'ms', [
      ['tetralog', 1],
      ['control', 2],
    ]),
  ]
  expect(summaryOf(leadsOf(results))).toEqual([
    'Rows with a rival: 2. Geometric mean: 0.50.',
    'Level or ahead: 1. Twice as fast: 1. Below half: 1.',
    '  0.063  a time, beside side 1',
  ])
})
