import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { cloneState, cloneToFold } from '../../../src/folds/cloning.js'
import { type RecentState, RecentStates } from '../../../src/folds/recent-states.js'
import { cases } from '../../helpers/seeded.js'

const stateOf = (key: string, era = 0) => ({ key, offset: 0, stamp: { era } }) as RecentState

test('the cache holds about 8 MiB, and keeps a state that is in use', () => {
  const [cache, used] = [new RecentStates(), stateOf('used')]
  const states = Array.from({ length: 5000 }, (_, nth) => stateOf(`${nth}`))
  cache.set(used, 100)
  for (const state of states) {
    cache.set(state, 10_000)
    expect(cache.get(used.key)).toBe(used)
  }
  expect(states.slice(0, -840).some(({ key }) => cache.get(key))).toBe(false)
})

test('it refuses a state whose load began before it was cleared', () => {
  const [cache, state] = [new RecentStates(), stateOf('late')]
  cache.clear()
  cache.set(state, 1)
  expect(cache.get(state.key)).toBeUndefined()
})

test('it admits only a sample until states are used again', () => {
  const cache = new RecentStates()
  const admitted = (length: number) => Array.from({ length }).filter(() => cache.admits()).length
  admitted(10_000)
  expect(admitted(3200)).toBe(100)
  cache.noteUse(true)
  expect(admitted(8)).toBe(2)
})

test('a sparse array is copied with its holes', () => {
  const sparse = Object.assign([], { 2: { n: 1 } })
  expect(cloneState(sparse)?.state).toStrictEqual(sparse)
})

test('a copy equals its state', async () => {
  const states = fc.anything({
    withMap: true,
    withSet: true,
    withDate: true,
    withBigInt: true,
    withSparseArray: true,
    maxDepth: 3,
  })
  await fc.assert(
    fc.property(states, (state) => {
      const clone = cloneState(state)
      fc.pre(clone !== undefined)
      expect(clone.state).toStrictEqual(state)
    }),
    cases(300),
  )
})

test('a copy shares nothing with its state, and keeps the references within it', () => {
  const items = Array.from({ length: 40 }, () => ({ bytes: Buffer.from('a') }))
  const state = {
    items,
    byItem: new Map(items.map((item) => [item, items])),
    odd: JSON.parse('{"__proto__":{}}'),
  }
  const copy = cloneState(state)?.state as typeof state
  expect(copy).toEqual(state)
  for (const item of copy.items) {
    expect(copy.byItem.get(item)).toBe(copy.items)
    item.bytes.fill(0)
  }
  expect(items.every(({ bytes }) => `${bytes}` === 'a')).toBe(true)
  expect(Object.values(copy.odd)[0]).not.toBe(Object.values(state.odd)[0])
})

test.each([
  ['a function', () => {}],
  ['an instance', new (class {})()],
  ['a subclass of Map', new (class extends Map {})()],
  ['a subclass of Array', new (class extends Array {})()],
  ['no prototype', Object.create(null)],
  [
    'a getter',
    {
      get n() {
        return 1
      },
    },
  ],
  ['a large text', 'x'.repeat(1 << 20)],
])('a state with %s is not copied', (_, part) => {
  expect(cloneToFold({ part })).toBeUndefined()
})
