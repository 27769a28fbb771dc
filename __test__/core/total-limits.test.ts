// Limits on what is small in each of its parts, or had no limit of its own.
import { expect, test } from 'vitest'
import type { JsonMatch, Store } from '../../index.js'
import { memoryStore } from '../helpers/stores.js'

const names = (count: number) => Array.from({ length: count }, (_, nth) => `n:${nth}`)
const LIST = names(1100)
const EACH = LIST.map((scope) => ({ scope }))
const SHARING = EACH.map((filter) => ({ ...filter, entity: LIST }))
const DOUBLING = names(40).reduce<JsonMatch>((below) => ({ a: below, b: below }), { a: 1 })
const EVENT = { entity: 'a', fact: 'f' }
const LONG = 'é'.repeat(32_769)
const count = { initial: () => 0, apply: (events: number) => events + 1 }

test.each<[string, (store: Store) => unknown]>([
  ['filters that share a list', (store) => store.query(SHARING).count()],
  [
    'a list that is added to each filter',
    (store) =>
      store
        .query(EACH)
        .taggedAny(...LIST)
        .count(),
  ],
  ['a match that shares its members', (store) => store.query({ payload: DOUBLING }).count()],
  ['a condition', (store) => store.append(EVENT, { unless: { match: SHARING } })],
])('the values of %s are limited in total', { tags: 'slow' }, async (_, call) => {
  const store = await memoryStore()
  await expect(async () => call(store)).rejects.toMatchObject({
    code: 'ERR_LIMIT_EXCEEDED',
    limit: 1024 * 1024,
  })
  expect(await store.query(SHARING.slice(0, 10)).count()).toBe(0)
})

test.each<[string, (store: Store, name: string) => Promise<unknown>]>([
  ['value', (store, name) => store.meta.set(name, 1)],
  ['fold', (store, name) => store.load({ ...count, name }, 'a')],
  ['snapshot', (store, name) => store.snapshots.save('a', { name, version: 0, state: 1 })],
])('the name of a %s has at most 64 KiB', async (_, call) => {
  const store = await memoryStore()
  await store.append(EVENT)
  await expect(call(store, LONG)).rejects.toMatchObject({
    code: 'ERR_LIMIT_EXCEEDED',
    limit: 65_536,
  })
  await call(store, LONG.slice(1))
})
