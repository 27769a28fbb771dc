// Names that end in `*` where there are no patterns.
import { expect, test } from 'vitest'
import type { Fold, Store } from '../../index.js'
import { memoryStore } from '../helpers/stores.js'
import { warningsOf } from '../helpers/warnings.js'

const count: Fold<number> = { initial: () => 0, apply: (sum) => sum + 1 }

const calls: [string, (store: Store) => unknown, string][] = [
  ['stream', (s) => s.stream('o*'), "store.query({ entity: 'o*' }) "],
  ['latest', (s) => s.latest('o*'), "store.query({ entity: 'o*' }).backwards().first()"],
  ['exists', (s) => s.exists('o*'), "store.entities({ prefix: 'o' })"],
  ['delete', (s) => s.delete('o*'), "store.delete({ entity: 'o*' })"],
  ['redact', (s) => s.redact('o*'), "store.redact({ entity: 'o*' })"],
  ['load', (s) => s.load(count, 'o*'), "store.load(fold, [{ entity: 'o*' }])"],
  ['execute', (s) => s.execute(count, 'o*', () => {}), "store.execute(fold, [{ entity: 'o*' }]"],
  ['snapshots', (s) => s.snapshots.load('o*'), "store.entities({ prefix: 'o' })"],
  ['verify', (s) => s.verify({ entity: 'o*' }), 'leave it out'],
  ['entities', (s) => s.entities({ prefix: 'o*' }), "leave out the '*'"],
  ['query with a fact', (s) => s.query({ fact: ['a', 'o*'] }), "{ glob: 'o*' }"],
  [
    'an expected version',
    (s) => s.append({ entity: 'a', fact: 'f' }, { expect: { 'o*': 'none' } }),
    "unless: { match: { entity: 'o*' } }",
  ],
  [
    'a condition with a tag',
    (s) => s.append({ entity: 'a', fact: 'f' }, { unless: { match: { tags: { any: ['o*'] } } } }),
    'list each tag',
  ],
]

test.each(calls)('%s warns once, and says what to do in its place', async (_, call, advice) => {
  const store = await memoryStore()
  expect(await warningsOf('TETRALOG_NO_PATTERN', () => call(store))).toEqual([
    expect.stringContaining(advice),
  ])
  expect(await warningsOf('TETRALOG_NO_PATTERN', () => call(store))).toEqual([])
})

test('an entity whose name ends so is read as empty', async () => {
  const store = await memoryStore()
  await store.append({ entity: 'order:1', fact: 'f' })
  expect(await store.stream('order:*').toArray()).toEqual([])
  expect(await store.latest('order:*')).toBeUndefined()
})

test('patterns of entities and scopes give no warning', async () => {
  const store = await memoryStore()
  const query = () => store.query({ entity: 'o*', scope: 'org:acme/*' }).toArray()
  expect(await warningsOf('TETRALOG_NO_PATTERN', query)).toEqual([])
})
