import { expect, test } from 'vitest'
import { readOptions as ofCompare } from './compare/options.js'
import { readOptions as ofGrowth } from './growth/options.js'
import { resultsFolder } from './options.js'

const suites = { compare: ofCompare, growth: ofGrowth }

test.each([
  ['compare', []],
  ['growth', []],
  ['growth', ['--only', 'sizes']],
] as const)('%s %j replaces the published results', (suite, words) => {
  expect(suites[suite](words).results).toBe(resultsFolder)
})

test.each([
  ['compare', ['--smoke']],
  ['compare', ['--alone']],
  ['compare', ['--only', 'scan']],
  ['compare', ['--events', '2000']],
  ['compare', ['--rounds', '1']],
  ['growth', ['--smoke', '--only', 'entities']],
  ['growth', ['--sizes', '1000']],
  ['growth', ['--entities', '1000']],
  ['growth', ['--only', 'time', '--minutes', '1']],
  ['growth', ['--only', 'time', '--most-gib', '5']],
] as const)('%s %j writes its results elsewhere, or where it is told to', (suite, words) => {
  expect(suites[suite](words).results).toMatch(/\.tetralog[\\/]results$/)
  expect(suites[suite]([...words, '--results', 'mine']).results).toBe('mine')
})
