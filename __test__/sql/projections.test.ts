import { setImmediate } from 'node:timers/promises'
import { expect, onTestFinished, test, vi } from 'vitest'
import type { RecordedEvent, Store } from '../../index.js'
import { ConsumerOwners } from '../../src/consumers/ownership/owners.js'
import type { SqlFailure } from '../../src/sql/index.js'
import { copyOf, filesWith, gate } from '../cluster/nodes.js'
import { encryptingStore, secretOf } from '../helpers/encryption.js'
import { rejected, rejectedArgument } from '../helpers/refusals.js'
import { forceExpiry } from '../helpers/retention.js'
import {
  embeddedContextOf,
  eventsOf,
  memoryStore,
  openStore,
  temporaryFolder,
  testOfWriter,
  testWithFiles,
} from '../helpers/stores.js'
import { allowWarnings, warningsOf } from '../helpers/warnings.js'
import { connected } from '../remote/processes.js'
import { eventually, served } from '../server/servers.js'
import { fileWith, SECRET, signed } from '../server/signing.js'
import { counting, countSql, countsIn, memoryDatabase } from './databases.js'

const STOPPED = 'TETRALOG_HANDLER_FAILED'

async function filled() {
  const store = await memoryStore()
  await store.append([...eventsOf('a', 2), ...eventsOf('b', 1)])
  return { store, database: memoryDatabase() }
}

async function expire(store: Store, entity: string): Promise<void> {
  await forceExpiry(store, { match: { entity }, maxCount: 1 })
}

test('tables follow the log, and go on from their checkpoint after a restart', async () => {
  const { store, database } = await filled()
  const first = await counting(store, database, { match: { entity: 'a' } })
  await first.upTo()
  expect([countsIn(database), first.position, first.active]).toEqual([{ a: 2 }, 2, true])
  await first.upTo((await store.append(eventsOf('a', 1))).position)
  expect(countsIn(database)).toEqual({ a: 3 })
  await eventually(() => expect(first.live).toBe(true))
  await first.close()
  await first.stopped
  await rejected(() => first.upTo(), 'ERR_CLOSED')

  await store.append(eventsOf('a', 1200))
  const second = await counting(store, database, {
    match: store.query({ entity: 'a' }),
    reset: expect.unreachable,
  })
  await second.upTo()
  expect([countsIn(database), second.consumer]).toEqual([{ a: 1203 }, first.consumer])
})

test('a match with a prefix and a renamed field reaches the older events', async () => {
  const store = await openStore(temporaryFolder(), { formerly: { f: { to: 'for' } } })
  const payloads = [{ for: 1 }, { to: 1 }, { for: 2 }]
  await store.append(payloads.map((payload) => ({ entity: 'a', fact: 'f', payload })))
  const database = memoryDatabase()
  const match = { entity: { prefix: 'a' }, payload: { to: 1 } }
  await (await counting(store, database, { match })).upTo()
  expect(countsIn(database)).toEqual({ a: 2 })
})

test('one of several works, upTo() works in all, and a standby takes over', async () => {
  const { store, database } = await filled()
  const all = await Promise.all(
    [1, 2, 3].map(() => counting(store, database, { match: { entity: 'a' } })),
  )
  expect(all.filter(({ active }) => active)).toHaveLength(1)
  for (const [nth, one] of all.entries()) {
    // The last event does not match, so the checkpoint does not reach it.
    await one.upTo((await store.append([...eventsOf('a', 1), ...eventsOf('b', 1)])).lastPosition)
    expect(countsIn(database)).toEqual({ a: 3 + nth })
  }
  await all.find(({ active }) => active)?.close()
  await store.append(eventsOf('a', 1))
  await eventually(() => expect(countsIn(database)).toEqual({ a: 6 }))
})

test('each database has a lease of its own', async () => {
  const { store, database } = await filled()
  const other = memoryDatabase()
  const both = [await counting(store, database), await counting(store, other)]
  await Promise.all(both.map((one) => one.upTo()))
  expect([countsIn(database), countsIn(other)]).toEqual(Array(2).fill({ a: 2, b: 1 }))
  const names = (await store.consumers.list().toArray()).map(({ name }) => name)
  expect(names).toEqual(both.map(({ consumer }) => consumer).sort())
  expect(names[0]).toMatch(/^counts@[\da-f]{12}$/)
})

test('a process whose checkpoint was moved by a rival applies nothing twice', async () => {
  const { store, database } = await filled()
  await (await counting(store, database)).close()
  database.exec("DELETE FROM counts; UPDATE tetralog_projections SET checkpoint = ''")
  const { checkpoint } = (await store.event(2)) as RecordedEvent
  // The rival commits the same batch after this process has read the checkpoint, and just before its transaction begins.
  const { exec } = database
  database.exec = (text) => {
    database.exec = exec
    database.exec(
      `INSERT INTO counts VALUES ('a', 2), ('b', 1); UPDATE tetralog_projections SET checkpoint = '${checkpoint}'`,
    )
    database.exec(text)
  }
  const projection = await counting(store, database)
  await eventually(() => expect(database.exec).toBe(exec))
  await projection.upTo((await store.append(eventsOf('c', 1))).position)
  expect(countsIn(database)).toEqual({ a: 2, b: 1, c: 1 })
})

test('its status is among the consumers, whose checkpoint it ignores', async () => {
  const { store, database } = await filled()
  const projection = await counting(store, database, { match: { entity: 'a' } })
  const name = projection.consumer
  await projection.upTo()
  await store.append(eventsOf('b', 3))
  await eventually(async () =>
    expect(await store.consumers.get(name)).toMatchObject({
      running: true,
      position: 5,
      lag: 0,
      error: undefined,
    }),
  )
  await projection.close()
  await store.append(eventsOf('a', 2))
  expect(await store.consumers.get(name)).toMatchObject({
    running: false,
    lag: 2,
    filters: [{ entity: ['a'] }],
  })
  await rejectedArgument(() => store.consumers.reset(name, { from: 'start' }), 'name')
  await rejectedArgument(() => store.consumers.pause(name), 'name')
  expect(await store.consumers.delete(name)).toBe(true)
  await (await counting(store, database, { match: { entity: 'a' } })).upTo()
  expect(countsIn(database)).toEqual({ a: 4 })
})

test('a higher revision rebuilds with progress, and stops those with a lower one', {
  tags: 'slow',
}, async () => {
  const { store, database } = await filled()
  const old = [await counting(store, database), await counting(store, database)]
  await old[0]?.upTo()
  const progress: unknown[] = []
  const warnings = await warningsOf(STOPPED, async () => {
    const options = {
      revision: 2,
      match: { entity: 'a' },
      onProgress: (one: unknown) => progress.push(one),
    }
    await (await counting(store, database, options)).upTo()
    for (const one of old) await rejected(() => one.stopped, 'ERR_SUPERSEDED', { revision: 2 })
  })
  expect([countsIn(database), progress.at(-1), warnings.length]).toEqual([
    { a: 2 },
    { events: 2, share: 1 },
    2,
  ])
  await rejected(async () => old[0]?.upTo(), 'ERR_SUPERSEDED')
  await rejected(() => counting(store, database), 'ERR_SUPERSEDED')
  expect(countsIn(database)).toEqual({ a: 2 })
})

test('a reset that throws is rolled back, and rejects the call', async () => {
  const { store, database } = await filled()
  const first = await counting(store, database)
  await first.upTo()
  const reset = () => {
    database.exec('DROP TABLE counts')
    database.exec('CREATE TABEL counts')
  }
  await expect(counting(store, database, { revision: 2, reset })).rejects.toThrow('syntax error')
  await first.upTo((await store.append(eventsOf('b', 1))).position)
  expect(countsIn(database)).toEqual({ a: 2, b: 2 })
})

test('a database that was restored or emptied is filled again', { tags: 'slow' }, async () => {
  const { store, database } = await filled()
  const projection = await counting(store, database)
  await projection.upTo()
  const { checkpoint } = (await store.event(1)) as RecordedEvent
  database.exec(
    `DELETE FROM counts WHERE entity = 'b'; UPDATE tetralog_projections SET checkpoint = '${checkpoint}'`,
  )
  await eventually(() => expect(countsIn(database)).toEqual({ a: 2, b: 1 }))
  database.exec('DROP TABLE counts; DROP TABLE tetralog_projections')
  await eventually(() => expect(countsIn(database)).toEqual({ a: 2, b: 1 }))
})

testWithFiles(
  'another store, or one that was restored, is refused until the revision is raised',
  async () => {
    const [folder, database] = [temporaryFolder(), memoryDatabase()]
    await (await openStore(folder)).close()
    const [backup, store] = [copyOf(folder), await openStore(folder)]
    await store.append(eventsOf('a', 2))
    await (await counting(store, database)).upTo()
    await store.close()

    await rejected(
      async () => counting((await filled()).store, database),
      'ERR_CHECKPOINT_DIVERGED',
    )
    const restored = await openStore(backup)
    await rejected(() => counting(restored, database), 'ERR_CHECKPOINT_DIVERGED', { position: 1 })
    await restored.append(eventsOf('b', 5))
    await rejected(() => counting(restored, database), 'ERR_CHECKPOINT_DIVERGED', { position: 1 })
    expect(countsIn(database)).toEqual({ a: 2 })
    await (await counting(restored, database, { revision: 2 })).upTo()
    expect(countsIn(database)).toEqual({ b: 5 })
  },
)

test('a rebuild that needs expired events is refused before its reset, unless it is partial', async () => {
  const { store, database } = await filled()
  const first = await counting(store, database)
  await first.upTo()
  await expire(store, 'a')
  await rejected(() => counting(store, database, { revision: 2 }), 'ERR_HISTORY_HIDDEN')
  await first.upTo((await store.append(eventsOf('b', 1))).position)
  expect(countsIn(database)).toEqual({ a: 2, b: 2 })
  await first.close()
  await (await counting(store, memoryDatabase(), { match: { entity: 'b' } })).upTo()

  const partial = await counting(store, database, { revision: 2, partial: true })
  await partial.upTo()
  expect(countsIn(database)).toEqual({ a: 1, b: 2 })
  await eventually(async () =>
    expect((await store.consumers.get(partial.consumer))?.missed).toBe(1),
  )
})

testOfWriter(
  'a slow start is not refused for events that another process has applied meanwhile',
  async () => {
    const { store, database } = await filled()
    const { session } = embeddedContextOf(store)
    // A reset calls this after it has found no tables.
    session.catchUp = async () => {
      session.catchUp = undefined
      const other = await counting(store, database)
      await other.upTo()
      await expire(store, 'a')
      await other.close()
    }
    await (await counting(store, database)).upTo()
    expect([await store.stream('a').count(), countsIn(database)]).toEqual([1, { a: 2, b: 1 }])
  },
)

testOfWriter(
  'a standby does not step in for an owner that has not recorded the projection',
  async () => {
    const { store, database } = await filled()
    const [saving, goOn] = [gate(), gate()]
    const { commit } = ConsumerOwners.prototype
    const slow = vi.spyOn(ConsumerOwners.prototype, 'commit')
    onTestFinished(() => slow.mockRestore())
    slow.mockImplementation(async function (this: ConsumerOwners, ...given) {
      saving.resolve()
      await goOn.promise
      return commit.apply(this, given)
    })
    const owner = counting(store, database)
    await saving.promise
    const standby = await counting(store, database)
    const early = standby.upTo(2, { signal: AbortSignal.timeout(2000) })
    await expect(early.finally(goOn.resolve)).rejects.toThrow()
    await (await owner).upTo()
    expect(countsIn(database)).toEqual({ a: 2, b: 1 })
  },
)

test('events that expire before they are applied stop it', async () => {
  allowWarnings(STOPPED)
  const { store, database } = await filled()
  const first = await counting(store, database)
  await first.upTo()
  await first.close()
  await store.append(eventsOf('b', 3))
  await expire(store, 'b')
  await rejected(async () => (await counting(store, database)).stopped, 'ERR_HISTORY_HIDDEN')
  expect(countsIn(database)).toEqual({ a: 2, b: 1 })
  expect((await store.consumers.get(first.consumer))?.error).toContain('partial: true')
})

test('upTo() does not resolve for events that expired before they were applied', async () => {
  allowWarnings(STOPPED)
  const { store, database } = await filled()
  const [entered, goOn] = [gate(), gate()]
  const before = () => {
    entered.resolve()
    return goOn.promise
  }
  const projection = await counting(store, database, { match: { entity: 'a' }, before })
  await entered.promise
  const { position } = await store.append(eventsOf('a', 2))
  await expire(store, 'a')
  const waiting = rejected(() => projection.upTo(position), 'ERR_HISTORY_HIDDEN')
  goOn.resolve()
  await waiting
})

test('the checkpoint passes events that do not match within a second or so', {
  tags: 'slow',
}, async () => {
  const { store, database } = await filled()
  await counting(store, database, { match: { entity: 'a' } })
  const { position } = await store.append(eventsOf('b', 1))
  const { checkpoint } = (await store.event(position)) as RecordedEvent
  await eventually(() =>
    expect(database.all('SELECT checkpoint FROM tetralog_projections')).toEqual([{ checkpoint }]),
  )
})

test.each([
  Object.assign(new Error('no such file: schema.sql'), { code: 'ENOENT', syscall: 'open' }),
  Object.assign(new Error('canceling statement due to statement timeout'), { code: '57014' }),
  Object.assign(new Error('SASL authentication failed'), { code: '08P01' }),
  new Error('Timeout must be a number'),
])('a reset that fails with "$message" is not taken for an outage', async (error) => {
  const { store, database } = await filled()
  await expect(counting(store, database, { reset: () => Promise.reject(error) })).rejects.toBe(
    error,
  )
})

test('the error that is reported has the reason which a query builder has wrapped', async () => {
  const { store, database } = await filled()
  const apply = () =>
    Promise.reject(new Error('Failed query', { cause: new Error('no such table') }))
  const { consumer } = await counting(store, database, { apply, onRetry() {} })
  await eventually(async () =>
    expect((await store.consumers.get(consumer))?.error).toContain(
      'position 0: Failed query, caused by: no such table',
    ),
  )
})

test('a batch stops where SQLite has rolled it back, even if apply has caught the error', async () => {
  const { store, database } = await filled()
  const failures: SqlFailure[] = []
  const apply = (sql: typeof database, { entity, position }: RecordedEvent) =>
    sql.exec(position === 0 && failures.length === 0 ? 'ROLLBACK' : countSql(entity))
  await (
    await counting(store, database, { apply, onRetry: (one: SqlFailure) => failures.push(one) })
  ).upTo()
  expect([countsIn(database), failures]).toMatchObject([
    { a: 2, b: 1 },
    [{ event: { position: 0 } }],
  ])
})

test('tables whose reset has committed and then failed are rebuilt by any revision', async () => {
  const { store, database } = await filled()
  const first = await counting(store, database)
  await first.upTo()
  await first.close()
  const reset = (sql: typeof database) => sql.exec('DELETE FROM counts; COMMIT; nonsense')
  await expect(counting(store, database, { revision: 2, reset })).rejects.toThrow('nonsense')
  await (await counting(store, database)).upTo()
  expect(countsIn(database)).toEqual({ a: 2, b: 1 })
})

test('an apply that throws rolls back its append, is reported, and is retried', async () => {
  const { store, database } = await filled()
  await eventually(async () =>
    expect(Date.now()).toBeGreaterThan(Number((await store.event(0))?.recordedAt) + 1),
  )
  await store.append([...eventsOf('c', 1), ...eventsOf('bad', 1), ...eventsOf('d', 1)])
  let isBroken = true
  const failures: SqlFailure[] = []
  const projection = await counting(store, database, {
    before: ({ entity }: RecordedEvent) =>
      entity === 'bad' && isBroken && expect.fail('no such column'),
    onRetry: (failure: SqlFailure) => failures.push(failure),
  })
  await eventually(() => expect(failures.length).toBeGreaterThan(1))
  expect(failures[1]).toMatchObject({
    attempt: 2,
    event: { position: 4 },
    error: { message: 'no such column' },
  })
  expect(countsIn(database)).toEqual({ a: 2, b: 1 })
  expect(await store.consumers.get(projection.consumer)).toMatchObject({
    error: 'apply() failed for the event at position 4: no such column',
    ...{ lag: 3, unfinished: 1, paused: false, running: true },
  })
  isBroken = false
  await projection.upTo()
  expect(countsIn(database)).toEqual({ a: 2, b: 1, c: 1, bad: 1, d: 1 })
  await eventually(async () =>
    expect((await store.consumers.get(projection.consumer))?.error).toBeUndefined(),
  )
})

testWithFiles(
  'deleting the event that fails lets it go on, and a compaction removes the message',
  async () => {
    const folder = temporaryFolder()
    const [store, database] = [await openStore(folder), memoryDatabase()]
    await store.append([{ entity: 'bad', fact: 'f', payload: 'top-secret' }, ...eventsOf('a', 1)])
    const before = ({ payload }: RecordedEvent) => payload && expect.fail(`cannot store ${payload}`)
    const options = { before, onRetry() {} }
    const first = await counting(store, database, options)
    await eventually(async () =>
      expect((await store.consumers.get(first.consumer))?.error).toContain('top-secret'),
    )
    await first.close()
    await store.delete('bad')
    await store.compact()
    expect(filesWith(folder, 'top-secret')).toEqual([])
    await (await counting(store, database, options)).upTo()
    expect(countsIn(database)).toEqual({ a: 1 })
  },
)

test('a failure at an encrypted event leaves no plaintext in warnings or files', async () => {
  const { store, path } = await encryptingStore()
  await store.append(secretOf('ada', 'top-secret'))
  const before = ({ payload }: RecordedEvent) => expect.fail(`cannot store ${payload}`)
  const warnings = await warningsOf('TETRALOG_HANDLER_FAILED', async () => {
    const projection = await counting(store, memoryDatabase(), { before })
    await eventually(async () =>
      expect((await store.consumers.get(projection.consumer))?.error).toContain('top-secret'),
    )
    await projection.close()
  })
  expect(warnings).toEqual([expect.stringMatching(/position 0: \w+Error\. .* is withheld/)])
  expect(filesWith(path, 'top-secret')).toEqual([])
})

test("the store's own events are left out", async () => {
  const { store, database } = await filled()
  await store.consumers.create('jobs', {}, { from: 'start' })
  await store.consumers.reset('jobs', { from: 'start', again: true })
  await (await counting(store, database)).upTo()
  expect(countsIn(database)).toEqual({ a: 2, b: 1 })
})

test('with a synchronous apply, no other code sees the transaction', async () => {
  const { store, database } = await filled()
  const seen: boolean[] = []
  const before = () => queueMicrotask(() => seen.push(database.inTransaction))
  await (await counting(store, database, { before })).upTo()
  expect(seen).toEqual([false, false, false])
})

test('projections with an async apply share a SQLite connection', async () => {
  const { store, database } = await filled()
  const second = { name: 'second', reset() {}, before: () => setImmediate() }
  const both = [
    await counting(store, database, { before: () => setImmediate() }),
    await counting(store, database, second),
  ]
  await store.append(eventsOf('c', 50))
  await Promise.all(both.map((one) => one.upTo()))
  expect(countsIn(database)).toEqual({ a: 4, b: 2, c: 100 })
})

test('closing the store rolls back the batch that is under way', async () => {
  const { store, database } = await filled()
  const [entered, goOn] = [gate(), gate()]
  const before = () => {
    entered.resolve()
    return goOn.promise
  }
  const projection = await counting(store, database, { before })
  await entered.promise
  const waiting = rejected(() => projection.upTo(2), 'ERR_CLOSED')
  const closing = store.close()
  await waiting
  goOn.resolve()
  await Promise.all([closing, projection.stopped])
  expect([countsIn(database), database.inTransaction]).toEqual([{}, false])
})

test('it stops when its database is closed, or its signal is aborted', async () => {
  allowWarnings(STOPPED)
  const { store, database } = await filled()
  const stop = new AbortController()
  const aborted = await counting(store, database, { signal: stop.signal })
  stop.abort()
  await aborted.stopped
  const projection = await counting(store, database)
  database.close()
  await rejected(() => projection.stopped, 'ERR_CLOSED')
})

test('mistakes are refused before the database is touched', async () => {
  const { store, database } = await filled()
  const mistakes = {
    name: "it's",
    revision: -1,
    reset: undefined,
    apply: 1,
    match: 'a',
    filter: {},
  }
  for (const [name, value] of Object.entries(mistakes))
    await rejected(() => counting(store, database, { [name]: value }), 'ERR_INVALID_ARGUMENT')
  await rejectedArgument(() => counting(store, 'shop.db'), 'database')
  await rejectedArgument(() => counting(database as never, store), 'store')
  expect(database.all('SELECT name FROM sqlite_master')).toEqual([])
})

testWithFiles('a read-only store is refused before the database is touched', async () => {
  const [folder, database] = [temporaryFolder(), memoryDatabase()]
  await openStore(folder)
  await rejected(
    async () => counting(await openStore(folder, { readOnly: true }), database),
    'ERR_READ_ONLY',
  )
  expect(database.all('SELECT name FROM sqlite_master')).toEqual([])
})

testOfWriter(
  'a token that may not take the lease is refused before the database is touched',
  async () => {
    const { url } = await served({ jwt: { secret: fileWith(SECRET) } })
    const database = memoryDatabase()
    for (const tetralog of [
      { right: 'read', all: true },
      { right: 'append', entity: 'acme/*' },
    ]) {
      const store = await connected(url, { token: signed({ tetralog }) })
      await rejected(() => counting(store, database), 'ERR_FORBIDDEN')
    }
    expect(database.all('SELECT name FROM sqlite_master')).toEqual([])
  },
)

testOfWriter('the metrics have its lag', async () => {
  const { store, call } = await served()
  const projection = await counting(store, memoryDatabase(), {
    apply: () => expect.fail(),
    onRetry() {},
  })
  await store.append(eventsOf('a', 3))
  expect((await call('/metrics')).text).toMatch(
    new RegExp(`lag\\w*\\{consumer="${projection.consumer}"\\} 3`),
  )
})

test('with a weak durability, events are synced before the tables get them', async () => {
  const store = await openStore(temporaryFolder(), { durability: 'none' })
  const projection = await counting(store, memoryDatabase())
  await projection.upTo((await store.append(eventsOf('a', 1))).position)
  expect((await store.stats()).syncedPosition).toBe(0)
})
