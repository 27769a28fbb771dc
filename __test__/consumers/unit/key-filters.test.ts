import { expect, test } from 'vitest'
import { filtersOf, keyOf } from '../../../src/consumers/state/key.js'
import { checkStoredFilters } from '../../../src/core/read/filter.js'
import { LogQuery } from '../../../src/core/read/query.js'
import { contextOf } from '../../../src/store.js'
import { memoryStore, positions } from '../../helpers/stores.js'

const NAMES = ['a', 'ab', 'a/b', 'a/b/c', 'a//b', 'b', 'a-b']
const PATTERNS = [
  'a',
  'a/b',
  '*',
  'a/*',
  'a/b/*',
  'x',
  { exact: 'a/*' },
  { prefix: 'a' },
  { prefix: '' },
]

test('filters narrowed to a key match what the filters match, of this key', async () => {
  const store = await memoryStore()
  const { session } = contextOf(store, 'consume')
  const scopes = ['', ...NAMES]
  await store.append(
    NAMES.flatMap((entity) =>
      scopes.map((scope) => ({ entity, scope, fact: `f${scope.length % 2}` })),
    ),
  )
  for (const order of ['entity', 'scope'] as const) {
    const lists = PATTERNS.map((pattern) => ({ [order]: pattern, fact: 'f1' }))
    for (const given of [...lists, {}, { [order]: ['b', 'a/*'] }, [lists[0], lists[3]], []]) {
      const filters = checkStoredFilters(given, 'filter')
      const all = await new LogQuery(session, filters, {}).toArray()
      for (const key of scopes) {
        const own = await new LogQuery(session, filtersOf(filters, order, key), {}).toArray()
        const expected = all.filter((event) => keyOf(order, event) === key)
        expect([given, key, positions(own)]).toEqual([given, key, positions(expected)])
      }
    }
  }
})
