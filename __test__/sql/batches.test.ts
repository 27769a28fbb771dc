// Projections that apply many events in one call.
import type sqlite from 'node-sqlite3-wasm'
import { expect, test } from 'vitest'
import type { RecordedEvent, Store } from '../../index.js'
import type { SqlFailure } from '../../src/sql/index.js'
import { filesWith } from '../cluster/nodes.js'
import { encryptingStore, secretOf } from '../helpers/encryption.js'
import { rejectedArgument } from '../helpers/refusals.js'
import { eventsOf, memoryStore } from '../helpers/stores.js'
import { warningsOf } from '../helpers/warnings.js'
import { eventually } from '../server/servers.js'
import { counting, countSql, countsIn, memoryDatabase } from './databases.js'

const FAILED = 'TETRALOG_HANDLER_FAILED'

/** Counts events. `after` sees each batch once it is written, so its error needs a rollback. */
async function batching(store: Store, after?: (events: RecordedEvent[]) => unknown, options = {}) {
  const database = memoryDatabase()
  const sizes: number[] = []
  function applyBatch(sql: sqlite.Database, events: RecordedEvent[]): unknown {
    sizes.push(events.length)
    for (const { entity, erased } of events) if (!erased) sql.run(countSql(entity))
    return after?.(events)
  }
  const projection = await counting(store, database, { apply: undefined, applyBatch, ...options })
  return { projection, sizes, counts: () => countsIn(database) }
}

test('a rebuild passes every event once, in order, and many in each call', async () => {
  const store = await memoryStore()
  await store.append(eventsOf('a', 1200))
  const seen: RecordedEvent[] = []
  const { projection, sizes, counts } = await batching(store, (all) => seen.push(...all.splice(0)))
  await projection.upTo()
  expect(counts()).toEqual({ a: 1200 })
  expect(seen.map(({ position }) => position)).toEqual([...Array(1200).keys()])
  expect(sizes.length).toBeLessThan(10)
})

test('a replay passes at most 1,000 events in a call, and makes no call without events', async () => {
  const store = await memoryStore()
  await store.append([...eventsOf('a', 2100), ...eventsOf('b', 1)])
  const { projection, sizes, counts } = await batching(store)
  await projection.upTo()
  sizes.length = 0
  await projection.replay('a')
  await store.delete('b')
  await projection.upTo()
  expect([counts(), sizes]).toEqual([{ a: 2100 }, [1000, 1000, 100]])
})

test('an erasure replays its entities as a batch', async () => {
  const { store } = await encryptingStore()
  await store.append(['ada', 'bob', 'ada'].map((who) => secretOf(who, 'secret', who)))
  const { projection, sizes, counts } = await batching(store)
  await projection.upTo()
  await store.erase('ada')
  await projection.upTo()
  expect([counts(), sizes]).toEqual([{ bob: 1 }, [3, 2]])
})

test.each([
  ['throws', (error: Error) => expect.fail(error.message)],
  ['rejects', (error: Error) => Promise.reject(error)],
])('a batch that %s names its event, and the appends before it are committed', async (_, fail) => {
  const store = await memoryStore()
  await store.append(eventsOf('a', 2))
  await eventually(async () =>
    expect(Date.now()).toBeGreaterThan(Number((await store.event(0))?.recordedAt) + 1),
  )
  await store.append(['b', 'bad', 'c'].flatMap((entity) => eventsOf(entity, 1)))
  const failures: SqlFailure[] = []
  const { projection, counts } = await batching(
    store,
    (events) => events.some(({ entity }) => entity === 'bad') && fail(new Error('no such column')),
    { onRetry: (failure: SqlFailure) => failures.push(failure) },
  )
  await eventually(async () =>
    expect((await store.consumers.get(projection.consumer))?.error).toBe(
      'applyBatch() failed for the event at position 3: no such column',
    ),
  )
  expect(failures[0]).toMatchObject({ attempt: 1, event: { position: 3 } })
  expect(counts()).toEqual({ a: 2 })
  await store.delete('bad')
  await projection.upTo()
  expect(counts()).toEqual({ a: 2, b: 1, c: 1 })
})

test('a failure in a replay names its event too', async () => {
  const store = await memoryStore()
  await store.append(eventsOf('a', 3))
  let isBroken = false
  const failures: SqlFailure[] = []
  const { projection, counts } = await batching(
    store,
    (events) => isBroken && events.some(({ position }) => position === 2) && expect.fail('broken'),
    { onRetry: (failure: SqlFailure) => failures.push(failure) },
  )
  await projection.upTo()
  isBroken = true
  await store.delete({ entity: 'a', id: (await store.event(0))?.id as string })
  await eventually(() => expect(failures[0]?.event?.position).toBe(2))
  expect(counts()).toEqual({ a: 3 })
  isBroken = false
  await projection.upTo()
  expect(counts()).toEqual({ a: 2 })
})

test('events that fail only together are applied once and as stored, with one warning', async () => {
  const store = await memoryStore()
  const payloads: unknown[] = []
  function after(events: RecordedEvent[]): void {
    if (events.length === 1) return void payloads.push(events[0]?.payload)
    for (const { payload } of events) Object.assign(Object(payload), { n: 'changed' })
    throw new Error('cannot affect row a second time')
  }
  const events = [1, 2].map((n) => ({ entity: 'a', fact: 'f', payload: { n } }))
  const warnings = await warningsOf(FAILED, async () => {
    const { projection, counts } = await batching(store, after)
    for (const _ of [1, 2]) await projection.upTo(await store.append(events))
    await projection.close()
    expect(counts()).toEqual({ a: 4 })
  })
  expect(payloads).toEqual([{ n: 1 }, { n: 2 }, { n: 1 }, { n: 2 }])
  expect(warnings).toEqual([expect.stringMatching(/one at a time.*a second time/)])
})

test('such a failure goes to onRetry without an event', async () => {
  const store = await memoryStore()
  await store.append(eventsOf('a', 2))
  const failures: SqlFailure[] = []
  await batching(store, ({ length }) => length > 1 && expect.fail('too many'), {
    onRetry: (failure: SqlFailure) => failures.push(failure),
  })
  await eventually(() =>
    expect(failures).toMatchObject([{ event: undefined, error: { message: 'too many' } }]),
  )
})

test.each([
  ['every call', 1, {}, 'position 0'],
  ['every call, like an outage', 1, { code: 'ECONNRESET' }, undefined],
  ['only batches', 2, {}, 'one at a time'],
])(
  'a failure of %s leaves no plaintext in warnings or files',
  async (_, least, fields, warning) => {
    const { store, path } = await encryptingStore()
    await store.append([secretOf('ada', 'top-secret'), secretOf('bob', 'top-secret')])
    function after(events: RecordedEvent[]): void {
      const error = new Error(`cannot store ${events.map(({ payload }) => payload)}`)
      if (events.length >= least) throw Object.assign(error, fields)
    }
    const warnings = await warningsOf(FAILED, async () => {
      const { projection } = await batching(store, after)
      if (least > 1) await projection.upTo()
      else
        await eventually(async () =>
          expect((await store.consumers.get(projection.consumer))?.error).toContain('top-secret'),
        )
      await projection.close()
    })
    if (warning) expect(warnings).toEqual([expect.stringContaining(warning)])
    expect([warnings.join().includes('top-secret'), filesWith(path, 'top-secret')]).toEqual([
      false,
      [],
    ])
  },
)

test('applyBatch must be a function, and the only one that applies events', async () => {
  const [store, database] = [await memoryStore(), memoryDatabase()]
  for (const options of [{ applyBatch() {} }, { apply: undefined, applyBatch: true }])
    await rejectedArgument(() => counting(store, database, options), 'options.applyBatch')
})
