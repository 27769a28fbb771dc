// Filters that would select other events than they appear to, and are refused.
import { describe, expect, test } from 'vitest'
import type { Filter, Fold, Store } from '../../index.js'
import { rejected } from '../helpers/refusals.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'

const count: Fold<number> = { initial: () => 0, apply: (sum) => sum + 1 }
const [entity, fact] = ['a', 'f']

const adviceOf = async (call: () => unknown): Promise<string> =>
  (await rejected(async () => call(), 'ERR_INVALID_ARGUMENT')).message

test.each<[string, (store: Store) => unknown, string]>([
  ['stream', (s) => s.stream('o*'), "store.query({ entity: { prefix: 'o' } }) "],
  ['latest', (s) => s.latest(['a', 'o*']), "{ prefix: 'o' } }).backwards().first()"],
  ['exists', (s) => s.exists('o*'), "store.entities({ prefix: 'o' })"],
  ['delete', (s) => s.delete('o*' as string), "store.delete({ entity: { prefix: 'o' } })"],
  ['redact', (s) => s.redact('o*' as string), "store.redact({ entity: { prefix: 'o' } })"],
  ['load', (s) => s.load(count, 'o*'), "store.load(fold, [{ entity: { prefix: 'o' } }])"],
  ['execute', (s) => s.execute(count, 'o*', () => {}), "[{ entity: { prefix: 'o' } }], decide"],
  ['snapshots', (s) => s.snapshots.load('o*'), "store.entities({ prefix: 'o' })"],
  ['verify', (s) => s.verify({ entity: 'o*' }), 'leave it out'],
  ['expect', (s) => s.append({ entity, fact }, { expect: { 'o*': 'none' } }), 'unless'],
  ['entity()', (s) => s.query().entity('o*'), "{ prefix: 'o' }"],
  ['scope()', (s) => s.query().scope('*'), 'every scope'],
  ['facts', (s) => s.load({ ...count, facts: ['o*'] }, 'a'), 'list each fact'],
  ['tagged()', (s) => s.query().tagged(), 'is empty'],
])('%s refuses what is no name, and says what to write', async (_, call, advice) => {
  const store = await openStore(temporaryFolder())
  expect(await adviceOf(() => call(store))).toContain(advice)
})

test.each<[Filter, string]>([
  [{ entity: 'user:*' }, "{ prefix: 'user:' }"],
  [{ entity: ['a', '*'] }, "{ prefix: '' }"],
  [{ scope: '*' }, 'every scope'],
  [{ payload: { 'ada@example.org': true } }, "{ 'ada@example': { org: … } }"],
  [{ fact: ['a', 'o*'] }, "{ glob: 'o*' }"],
  [{ tags: { all: [] } }, 'is empty'],
  [{ payload: { 'contact.email': 'x' } }, '{ contact: { email: … } }'],
  [{ metadata: { by: { 'service.name': 'x' } } }, String.raw`'service\\.name'`],
  [{ payload: { total: { $gt: 3 } } }, 'is an operator'],
  [{ payload: { id: 2 ** 60 } }, 'pass a bigint'],
])('every call refuses %j', async (match, advice) => {
  const store = await openStore(temporaryFolder())
  for (const call of [
    () => store.query(match),
    () => store.append({ entity, fact }, { unless: { match } }),
    () => store.subscribe(match),
    () => store.load(count, [match]),
    () => store.project(count, match),
    () => store.consume('c', match, () => {}, { from: 'start' }),
    () => store.consumers.create('c', match, { from: 'start' }),
    () => store.delete(match),
    () => store.redact(match),
    () => store.retention.set({ name: 'r', match, maxCount: 1 }),
    () => store.export(`${temporaryFolder()}/out.ndjson`, { match }),
  ])
    expect(await adviceOf(call)).toContain(advice)
})

test('literal names have a form, which every filter that the store hands out keeps', async () => {
  const store = await openStore(temporaryFolder())
  const payload = { 'a.b': { $gt: 1, 'c\\.d': 2 }, $correlationId: 'x' }
  await store.append([
    { entity: 'user:1', fact: 'f*', tags: ['t*'], payload },
    { entity: 'user:1', fact: 'fg', tags: ['t*'], payload },
    { entity: 'user:1', fact: 'f*', tags: ['tu'], payload },
  ])
  const match: Filter = {
    entity: [{ prefix: 'user:' }],
    fact: [{ glob: 'f\\*' }],
    scope: [{ prefix: '' }],
    tags: { all: ['t*'] },
    payload: { 'a\\.b': { '\\$gt': 1, 'c\\\\.d': 2 }, $correlationId: 'x' },
  }
  await store.consumers.create('c', match, { from: 'start' })
  await store.retention.set({ name: 'r', match, maxCount: 9 })
  for (const filters of [
    store.query(match).filters,
    (await store.query(match).boundary()).unless.match,
    (await store.consumers.get('c'))?.filters,
    (await store.retention.list().toArray())[0]?.match,
  ]) {
    expect(filters).toEqual([match])
    expect(await store.query(filters as Filter[]).count()).toBe(1)
  }
  const { state } = await store.execute(count, [match], () => ({ entity, fact }))
  expect(state).toBe(1)
})

describe('a condition that looks for an item of a list', () => {
  const seats = ['12A', '12B']
  const json = { contentType: 'application/json', payload: Buffer.from('{"seats":["12A"]}') }

  test.each<[object, Filter]>([
    [{ payload: { seats } }, { fact, payload: { seats } }],
    [{ payload: { seats } }, { fact, payload: { seats: '13C' } }],
    [{ payload: { seats } }, { payload: { seats: '12A' } }],
    [{ payload: { seats } }, { fact: [fact, 'held'], payload: { seats: '12A' } }],
    [{ payload: { legs: [{ seats }] } }, { fact, payload: { legs: { seats } } }],
    [json, { fact, payload: { seats } }],
    [{ metadata: { seats } }, { fact, metadata: { seats } }],
  ])('is refused for %j', async (event, match) => {
    const store = await openStore(temporaryFolder())
    const append = () => store.append({ entity, fact, ...event }, { unless: { match } })
    expect(await adviceOf(append)).toContain('seats is a list')
    expect(await store.head()).toBe(-1)
  })

  test('is no mistake if it is meant for another fact, or for null', async () => {
    const store = await openStore(temporaryFolder())
    const match = [
      { fact: 'held', payload: { seats } },
      { fact, payload: { seats: null } },
    ]
    await store.append({ entity, fact, payload: { seats } }, { unless: { match } })
    expect(await store.head()).toBe(0)
  })
})
