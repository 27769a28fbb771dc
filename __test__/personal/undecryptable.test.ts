// One event that can never be decrypted stops no reader of the others, and is never passed in silence.
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import type { Fold, RecordedEvent, Store } from '../../index.js'
import { encryptingStore, secretOf } from '../helpers/encryption.js'
import { collectGarbage } from '../helpers/garbage.js'
import { temporaryFolder } from '../helpers/stores.js'
import { allowWarnings, warningsOf } from '../helpers/warnings.js'
import { eventually } from '../server/servers.js'
import { counting, countSql, countsIn, memoryDatabase } from '../sql/databases.js'

const sum: Fold<number> = {
  name: 'sum',
  snapshotEvery: 1,
  initial: () => 0,
  apply: (total, { payload }) => total + Number(payload ?? 0),
}

async function appendForeign(store: Store, subject: string): Promise<void> {
  const { store: other } = await encryptingStore()
  await other.append(secretOf(subject, 100, 'bad'))
  const event = (await other.event(0)) as RecordedEvent
  await store.append({
    entity: 'bad',
    fact: 'f',
    contentType: event.contentType,
    payload: event.bytes(),
  })
}

const warnsOnce = async (run: () => unknown) =>
  expect(await warningsOf('EVENT_UNDECRYPTABLE', run)).toEqual([
    expect.stringContaining('position 1,'),
  ])

describe.each([
  ['that does not open', 'ada', 'ERR_PAYLOAD_DECODE'],
  ['of an unknown subject', 'stranger', 'ERR_KEY'],
])('an envelope %s', (_, subject, code) => {
  async function filled(): Promise<Store> {
    const { store } = await encryptingStore()
    await store.append(secretOf('ada', 1, 'a'))
    await appendForeign(store, subject)
    await store.append(secretOf('bob', 2, 'b'))
    return store
  }

  test('is skipped by each run and rebuild of a projection, but fails a load', async () => {
    const store = await filled()
    await warnsOnce(async () => {
      await using projection = store.project(sum, {})
      expect([await projection.upTo(), projection.missed]).toEqual([3, 1])
    })
    const projection = store.project(sum, {})
    await projection.upTo()
    await store.erase('bob')
    expect([await projection.upTo(), projection.missed]).toEqual([1, 1])
    await projection.close()
    await expect(store.load(sum, [{}])).rejects.toMatchObject({ code })
  })

  test('leaves no row in a SQL projection', async () => {
    const [store, database] = [await filled(), memoryDatabase()]
    const before = (event: RecordedEvent) => [database.exec(countSql(event.entity)), event.payload]
    await warnsOnce(async () => (await counting(store, database, { before })).upTo())
    expect(countsIn(database)).toEqual({ a: 2, b: 2 })
    await eventually(async () => expect((await store.consumers.list().first())?.missed).toBe(1))
  })

  test('is the only event that a batch of a SQL projection leaves out', async () => {
    const [store, database] = [await filled(), memoryDatabase()]
    const applyBatch = (sql: typeof database, events: readonly RecordedEvent[]) =>
      events.map((event) => [sql.exec(countSql(event.entity)), event.payload])
    const options = { apply: undefined, applyBatch }
    await warnsOnce(async () => (await counting(store, database, options)).upTo())
    expect(countsIn(database)).toEqual({ a: 1, b: 1 })
    await eventually(async () => expect((await store.consumers.list().first())?.missed).toBe(1))
  })

  test('repeats a SQL transaction once, however many there are', async () => {
    const [store, database] = [await filled(), memoryDatabase()]
    const bad = (await store.event(1)) as RecordedEvent
    const copy = { entity: 'bad', fact: 'f', contentType: bad.contentType, payload: bad.bytes() }
    await store.append([...Array(30).fill(copy), { ...copy, entity: 'unread' }])
    const seen: string[] = []
    async function apply(sql: typeof database, event: RecordedEvent) {
      seen.push(event.entity)
      sql.exec(countSql(event.entity))
      return event.entity === 'unread' || event.payload
    }
    await warnsOnce(async () => (await counting(store, database, { apply })).upTo())
    expect(countsIn(database)).toEqual({ a: 1, b: 1, unread: 1 })
    expect(seen.filter((entity) => entity === 'a')).toHaveLength(2)
    await eventually(async () => expect((await store.consumers.list().first())?.missed).toBe(31))
  })

  test.each([
    [{}, { parked: 1 }],
    [{ distribute: true }, { parked: 1 }],
    [{ order: 'log' }, { parked: 0, missed: 1 }],
    [{ onExhausted: 'stop' }, { parked: 0, missed: 1 }],
    [{ order: 'log', distribute: true }, { parked: 0 }],
  ] as const)('does not hold up a consumer with %j', async (options, info) => {
    allowWarnings('TETRALOG_HANDLER_FAILED')
    const [store, seen] = [await filled(), [] as unknown[]]
    const run = async () =>
      (
        await store.consume('c', {}, ({ payload }) => void seen.push(payload), {
          from: 'start',
          ...options,
          onRetry() {},
        })
      ).upTo()
    await (info.parked ? run() : warnsOnce(run))
    expect([seen, await store.consumers.get('c')]).toMatchObject([[1, 2], info])
  })

  test("is left out of its subject's export", async () => {
    const [store, file] = [await filled(), join(temporaryFolder(), 'out.ndjson')]
    expect(await store.export(file, { subject })).toEqual({
      events: Number(subject === 'ada'),
      skipped: 1,
    })
  })

  test('is listed until it is deleted', { tags: 'slow' }, async () => {
    const store = await filled()
    await using projection = store.project(sum, {})
    await warnsOnce(() => projection.upTo())
    expect(await store.problems()).toMatchObject([{ code: 'EVENT_UNDECRYPTABLE' }])
    collectGarbage()
    await store.delete('bad')
    await eventually(async () => expect(await store.problems()).toEqual([]))
  })
})

test('a projection stops at a missing key if the vault may be the wrong one', async () => {
  const { store } = await encryptingStore()
  await appendForeign(store, 'ada')
  await expect(store.project(sum, {}).upTo()).rejects.toMatchObject({ code: 'ERR_KEY' })
})
