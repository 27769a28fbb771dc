// Saves, retention rules and loads must agree on which saved state is valid, and idempotency must outlast them.
import { randomUUID } from 'node:crypto'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, test, vi } from 'vitest'
import { type Fold, PermanentError, type Store } from '../../index.js'
import { contextOf } from '../../src/store.js'
import { gate } from '../cluster/nodes.js'
import { eventsOf, openStore, temporaryFolder } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { eventually, served } from '../server/servers.js'
import { fileWith, grant, SECRET, signed } from '../server/signing.js'
import { MODES } from './modes.js'
import { connected } from './processes.js'

vi.setConfig({ testTimeout: 120_000 })

const count: Fold<number> = {
  name: 'count',
  revision: 1,
  snapshotEvery: 5,
  initial: () => 0,
  apply: (n) => n + 1,
}
const sales = (entity: string, length: number) => Array(length).fill({ entity, fact: 'sold' })
const SOLD = { fact: 'sold' }
const BEHIND = { name: 'old', match: {}, behindSnapshot: 'count' }

const savedIs = (store: Store, snapshot: object) =>
  eventually(async () =>
    expect(await store.snapshots.load('a', { name: 'count' })).toMatchObject(snapshot),
  )

async function projected(store: Store, over: object, fold = count): Promise<number> {
  await using projection = store.project(fold, over)
  return await projection.upTo()
}

describe.each(Object.entries(MODES))('%s', (mode, create) => {
  test.each(['runs', 'has stopped', 'was purged'])(
    'a rule does not rely on the outdated state of a projection that %s',
    { tags: 'slow' },
    async (how) => {
      const store = await (await create())()
      await store.append([...sales('a', 10), ...sales('test', 1)])
      await projected(store, SOLD)
      const running = store.project(count, SOLD)
      await running.upTo()
      if (how !== 'runs') await running.close()
      await store.delete('test')
      if (how === 'was purged') await store.compact()
      await store.retention.set({ name: 'sales', match: SOLD, maxCount: 2 })
      await running.close()
      expect(await store.query(SOLD).count()).toBe(how === 'runs' ? 2 : 10)
      expect(await projected(store, SOLD)).toBe(10)
    },
  )

  test('after a rollback, the earlier revision saves its states again', async () => {
    const open = await create()
    let store!: Store
    for (const revision of [2, 1]) {
      await sleep(5)
      store = await open()
      await store.append(sales('a', 10))
      await store.load({ ...count, revision }, 'a')
      await savedIs(store, { revision })
      await projected(store, SOLD, { ...count, revision })
    }
    await store.retention.set(BEHIND)
    expect(await store.query(SOLD).count()).toBeLessThan(2)
    expect([(await store.load(count, 'a')).state, await projected(store, SOLD)]).toEqual([20, 20])
  })

  test('after a rollback, a snapshot whose events have expired can be converted', async () => {
    const store = await (await create())()
    await store.append(sales('a', 10))
    await store.load({ ...count, revision: 2 }, 'a')
    await savedIs(store, { revision: 2 })
    await store.retention.set(BEHIND)
    await expect(store.load(count, 'a')).rejects.toMatchObject({ code: 'ERR_HISTORY_HIDDEN' })
    const { version = -1, state } = (await store.snapshots.load('a', { name: 'count' })) ?? {}
    await store.snapshots.save('a', { name: 'count', revision: 1, version, state })
    expect((await store.load(count, 'a')).state).toBe(10)
  })

  if (mode !== 'embedded')
    test('during a deployment, the earlier revision replaces nothing', async () => {
      const open = await create()
      const [older, newer, name] = [await open(), await open(), `count ${mode}`]
      await newer.append(sales('a', 10))
      await newer.load({ ...count, name, revision: 2 }, 'a')
      await newer.close()
      await older.append(sales('a', 10))
      expect((await older.load({ ...count, name }, 'a')).state).toBe(20)
      await older.close()
      expect(await (await open()).snapshots.load('a', { name })).toMatchObject({ revision: 2 })
    })

  test.each([{}, { facts: ['sold'] }])(
    'a snapshot at the version of a deleted event keeps out no later one, with %j',
    { tags: 'slow' },
    async (more) => {
      const [store, fold] = [await (await create())(), { ...count, ...more }]
      await store.append([...sales('a', 9), { entity: 'a', fact: 'noted' }])
      await store.load(fold, 'a')
      await savedIs(store, { version: 9 })
      await store.retention.set({ ...BEHIND, maxCount: 4 })
      await store.delete({ entity: 'a', fact: 'noted' }, { partial: true })
      await store.snapshots.save('a', { name: 'count', version: 8, state: 900 })
      await store.compact()
      expect((await store.load(fold, 'a')).state).toBe(900)
    },
  )

  test('a correction outlasts a save that was under way, and a state in memory', async () => {
    const open = await create()
    const [service, script] = [await open(), await open()]
    await service.append(sales('a', 60))
    const [{ writer }, corrected, saved] = [contextOf(service, 'test'), gate(), gate()]
    const call = writer.call.bind(writer)
    vi.spyOn(writer, 'call').mockImplementation((declared, ...rest) =>
      declared.name === 'saveState'
        ? corrected.promise.then(() => call(declared, ...rest)).finally(saved.resolve)
        : call(declared, ...rest),
    )
    await service.load(count, 'a')
    await script.snapshots.save('a', { name: 'count', version: 58, state: 1000 })
    corrected.resolve()
    await saved.promise
    expect((await service.load(count, 'a')).state).toBe(1001)
    await service.append(sales('a', 10))
    await service.load(count, 'a')
    await savedIs(service, { state: 1011 })
    const late = () => script.snapshots.save('a', { name: 'count', version: 60, state: 0 })
    await expect(late()).rejects.toMatchObject({ code: 'ERR_WRONG_EXPECTED_VERSION' })
  })

  test('the order of filters and of their lists does not matter', async () => {
    const store = await (await create())()
    await store.append(sales('a', 10))
    await projected(store, [{ fact: ['sold', 'refunded'] }, { payload: { x: [1, 2], y: 3 } }])
    await store.retention.set({ name: 'sales', match: SOLD, maxCount: 2 })
    const sorted = [{ payload: { y: 3, x: [2, 1] } }, { fact: ['refunded', 'sold'] }]
    expect((await store.load(count, sorted)).state).toBe(10)
    await store.append(sales('a', 5))
    await using running = store.project(count, sorted)
    await store.retention.set({ name: 'sales', match: SOLD, maxCount: 1 })
    expect([await running.upTo(), await store.query(SOLD).count()]).toEqual([15, 1])
    await expect(projected(store, { fact: ['sold', 'returned'] })).rejects.toMatchObject({
      code: 'ERR_HISTORY_HIDDEN',
    })
  })

  test('a dry run counts what others have stored', async () => {
    const open = await create()
    const [own, other] = [await open(), await open()]
    await other.append(sales('a', 3))
    expect(await own.delete('a', { dryRun: true })).toMatchObject({ events: 3 })
    await other.append(sales('a', 3))
    expect(
      await own.retention.set({ name: 'few', match: SOLD, maxCount: 1 }, { dryRun: true }),
    ).toEqual({ events: 5 })
  })
})

const jwt = () => ({ secret: fileWith(SECRET) })
const token = (limits?: object) => signed({ tetralog: grant('append', limits) })

test.each([0, 1])(
  'a client notices a restore that has undone a deletion, after %i others',
  async (others) => {
    const [backup, store] = [temporaryFolder(), await openStore(temporaryFolder())]
    await store.append([...sales('a', 100), ...sales('test', 1)])
    await store.backup(backup)
    await store.delete('a', { upTo: 29 })
    const restored = await openStore(backup)
    if (others > 0) await restored.delete('test')
    const [before, after] = [
      await served({ store, jwt: jwt() }),
      await served({ store: restored, jwt: jwt() }),
    ]
    const relay = await relayTo(before.port)
    const client = await connected(relay.url, { token: token() })
    const projection = client.project(count, SOLD)
    expect([await projection.upTo(), (await client.load(count, 'a')).state]).toEqual([71, 70])
    await savedIs(store, { state: 70 })
    relay.target = after.port
    await before.close()
    await eventually(async () => expect((await client.load(count, 'a')).state).toBe(100))
    expect(await projection.upTo()).toBe(101 - others)
    await projection.close()
    expect(await projected(client, SOLD)).toBe(101 - others)
  },
)

test.each([{}, { entity: 'a' }])(
  'imported commands keep their receipts, with the limits %j',
  async (limits) => {
    const [file, ids] = [join(temporaryFolder(), 'events.ndjson'), [randomUUID(), randomUUID()]]
    const charge = async (store: Store) => {
      const client = await connected((await served({ store, jwt: jwt() })).url, {
        token: token(limits),
      })
      const results = await Promise.all(
        ids.map((id) => client.execute(count, 'a', () => [SOLD, SOLD], { id })),
      )
      return results.map(({ receipt }) => receipt)
    }
    const [old, store] = [await openStore(temporaryFolder()), await openStore(temporaryFolder())]
    await old.append(eventsOf('before', 3))
    const receipts = await charge(old)
    await old.append(eventsOf('after', 2))
    await old.export(file)
    await store.import(file)
    expect(await charge(store)).toEqual(receipts.map((one) => ({ ...one, duplicate: true })))
  },
)

test("a handler's append is stored once although the event of a reset has expired", async () => {
  const store = await openStore(temporaryFolder())
  const run = async () => {
    await using consumer = await store.consume(
      'jobs',
      SOLD,
      async ({ entity }, { append }) => {
        await append({ entity, fact: 'charged' })
        throw new PermanentError('the address is missing')
      },
      { from: 'start', onParked() {} },
    )
    await consumer.upTo()
  }
  await run()
  await store.consumers.reset('jobs', { from: 'start', again: true })
  await store.append(sales('a', 1))
  await run()
  await sleep(5)
  await store.retention.set({ name: 'old', match: { entity: '$consumer/jobs' }, maxAgeMs: 1 })
  await store.compact()
  expect(await store.exists('$consumer/jobs')).toBe(false)
  await store.consumers.retry('jobs')
  await run()
  expect(await store.query({ fact: 'charged' }).count()).toBe(1)
})
