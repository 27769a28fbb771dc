// @ts-check
// Divides the tests between `npm test` and the rest. What one leaves out, the other runs, so no test is in neither.

/** A TypeScript test with one of these tags is not in `npm test`. */
export const TAGS = [
  { name: 'slow', description: 'takes a second or more, and a quicker test covers its feature' },
  { name: 'faults', description: 'needs the addon with faults' },
]

/** The projects of vitest.config.ts. The main ones run each test once, and the others are not in `npm test`. */
export const PROJECTS = {
  main: ['default', 'isolated'],
  overRpc: ['shared', 'connected'],
  simulation: ['simulation'],
}

/** The folders of the parts whose tests need only a store, and no server or journal. */
export const STORE_TESTS =
  'core open folds consumers deletion personal transfer indexes lineage schemas problems integrity'
    .split(' ')
    .map((part) => `__test__/${part}/`)

/** Selects the unit tests of every part. */
export const UNIT_TESTS = '/unit/'

/** The Rust test program that `npm test` runs, beside the unit tests. */
export const ENGINE = 'engine'
