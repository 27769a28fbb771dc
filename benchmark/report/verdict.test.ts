import { expect, test } from 'vitest'
import type { Unit } from '../measurement.js'
import { boldIfBetter, verdict } from './verdict.js'

test.each<[Unit, number, number, string, string]>([
  ['events/s', 820, 100, '8.2 times faster', '**ours**'],
  ['events/s', 100, 1910, '19 times slower', 'ours'],
  ['events/s', 997, 100, '10 times faster', '**ours**'],
  ['ms', 1, 4, '4.0 times faster', '**ours**'],
  ['µs', 300, 200, '1.5 times slower', 'ours'],
  ['bytes/event', 80, 151, '1.9 times smaller', '**ours**'],
  ['KiB', 200, 100, '2.0 times larger', 'ours'],
  ['requests', 1, 3, '3.0 times fewer', '**ours**'],
  ['reads/s', 104, 100, 'about as fast', 'ours'],
  ['bytes/event', 0, 0, 'about as large', 'ours'],
])('in %s, %d compared with %d is %s', (unit, median, other, words, cell) => {
  const ours = { median, unit }
  const theirs = { median: other, unit }
  expect(verdict(ours, theirs)).toBe(words)
  expect(boldIfBetter('ours', ours, theirs)).toBe(cell)
})
