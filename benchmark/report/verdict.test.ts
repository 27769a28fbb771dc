import { expect, test } from 'vitest'
import { spreadOf, type Unit } from '../measurement.js'
import { bestRival, boldIfBetter, verdict } from './verdict.js'

test.each<[Unit, number, number, string, string]>([
  ['events/s', 820, 100, '8.2 times faster', '**ours**'],
  ['events/s', 100, 1910, '19 times slower', 'ours'],
  ['events/s', 997, 100, '10 times faster', '**ours**'],
  ['ms', 1, 4, '4.0 times faster', '**ours**'],
  ['µs', 300, 200, '1.5 times slower', 'ours'],
  ['bytes/event', 80, 151, '1.9 times smaller', '**ours**'],
  ['KiB', 200, 100, '2.0 times larger', 'ours'],
  ['requests', 1, 3, '3.0 times fewer', '**ours**'],
  ['reads/s', 104, 100, 'tied', 'ours'],
  ['bytes/event', 0, 0, 'tied', 'ours'],
])('in %s, %d compared with %d is %s', (unit, median, other, words, cell) => {
  const ours = { median, unit }
  const theirs = { median: other, unit }
  expect(verdict(ours, theirs)).toBe(words)
  expect(boldIfBetter('ours', ours, theirs)).toBe(cell)
})

test.each([
  [[105, 130, 140], '1.3 times faster (uncertain)'],
  [[115, 130, 140], '1.3 times faster'],
  [[50, 120, 125, 130, 135, 140, 145], '1.3 times faster'],
])('rounds of %j against 90 to 110 are %s', (rounds, words) => {
  const ours = { median: 130, unit: 'reads/s', spread: spreadOf(rounds) } as const
  expect(verdict(ours, { ...ours, median: 100, spread: [90, 110] })).toBe(words)
})

test.each([
  ['reads/s', [200, 150, 250], [100, 90, 110], [95, 60, 160], '2.0 times faster (uncertain)'],
  ['reads/s', [200, 150, 250], [100, 90, 110], [95, 60, 140], '2.0 times faster'],
  ['reads/s', [50, 40, 70], [100, 90, 110], [95, 60, 160], '2.0 times slower'],
  ['ms', [50, 40, 70], [100, 90, 110], [105, 60, 160], '2.0 times faster (uncertain)'],
  ['ms', [200, 150, 250], [100, 90, 110], [105, 60, 160], '2.0 times slower'],
] as const)('in %s, %j against the setups %j and %j is %s', (unit, ours, first, second, words) => {
  const result = ([median, ...spread]: readonly [number, number, number]) =>
    ({ measurement: '', contender: '', size: '', kind: 'peer', unit, median, spread }) as const
  const rival = bestRival([result(second), result(first)])
  expect(rival?.median).toBe(100)
  expect(rival && verdict(result(ours), rival)).toBe(words)
})
