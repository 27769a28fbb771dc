// Whatever runs beside a compaction, the state log has nothing of what it has purged, then or later.
import { setTimeout as sleep } from 'node:timers/promises'
import sqlite from 'node-sqlite3-wasm'
import { expect, test, vi } from 'vitest'
import { PermanentError, type RecordedEvent, Store } from '../../index.js'
import { HOLD_CONSUMER, SAVE_CONSUMER } from '../../src/consumers/calls.js'
import { consumerOwners } from '../../src/consumers/ownership/owners.js'
import type { OwnerCall, OwnerRequest } from '../../src/consumers/ownership/protocol.js'
import { projectInto } from '../../src/sql/index.js'
import { contextOf } from '../../src/store.js'
import { filesWith, gate } from '../cluster/nodes.js'
import { embeddedContextOf, openStore, temporaryFolder } from '../helpers/stores.js'
import { shrinkTimeouts } from '../helpers/timeouts.js'
import { eventually } from '../server/servers.js'

const EMAIL = 'ada@example.org'
const PLACED = { entity: 'order:1', fact: 'placed', payload: { email: EMAIL } }
const ORDERS = { fact: 'placed' }
const QUIET = { from: 'start', onParked() {} } as const

function bounce({ payload }: RecordedEvent): never {
  throw new PermanentError(`${(payload as { email: string }).email} bounces`)
}

/** Returns a handler that fails with the event's address once `released` is resolved. */
function heldHandler() {
  const [started, released] = [gate(), gate()]
  const handler = async (event: RecordedEvent): Promise<void> => {
    started.resolve()
    await released.promise
    bounce(event)
  }
  return { handler, started, released }
}

async function redactAndCompact(store: Store): Promise<void> {
  await store.redact(PLACED.entity, { members: ['email'] })
  await store.compact()
}

const messagesOf = async (store: Store): Promise<string[]> =>
  (await store.consumers.parked('mails').toArray()).map(({ error }) => error)

test('a slow handler that fails after the compaction gets its message erased', async () => {
  const store = await openStore(temporaryFolder())
  const { handler, released } = heldHandler()
  const consumer = await store.consume('mails', ORDERS, handler, QUIET)
  await store.append(PLACED)
  // The checkpoint passes the event once its handler counts as slow.
  await eventually(() => expect(consumer.position).toBe(0))
  await redactAndCompact(store)
  for (let n = 0; n < 3; n++)
    await store.append({ entity: 'other', fact: 'noted' }).then(() => sleep(30))
  released.resolve()
  await consumer.upTo()
  expect(await messagesOf(store)).toEqual([expect.stringContaining('erased')])
})

test('so does a worker whose lease has outlasted its writer', { tags: 'slow' }, async () => {
  const folder = temporaryFolder()
  const writer = await openStore(folder, { shared: true })
  const store = await openStore(folder, { shared: true })
  const { handler, started, released } = heldHandler()
  const worker = await store.consume('mails', ORDERS, handler, { ...QUIET, distribute: true })
  await store.append(PLACED)
  await started.promise
  await redactAndCompact(store)
  await writer.close()
  await store.append({ entity: 'other', fact: 'noted' })
  released.resolve()
  await worker.upTo()
  expect(await messagesOf(store)).not.toContain(`${EMAIL} bounces`)
  expect(filesWith(folder, EMAIL)).toEqual([])
})

test('so does a SQL projection', async () => {
  const folder = temporaryFolder()
  const store = await openStore(folder)
  const database = new sqlite.Database(':memory:')
  const adapter = {
    async transaction(work: (database: sqlite.Database) => Promise<void>) {
      database.exec('BEGIN')
      await work(database).then(
        () => database.exec('COMMIT'),
        (error) => {
          database.exec('ROLLBACK')
          throw error
        },
      )
    },
    query: async (own: sqlite.Database, text: string) => own.all(text),
  }
  const [{ handler, started, released }, failed] = [heldHandler(), gate()]
  const projection = await projectInto(store, adapter, {
    remove: 'never',
    name: 'orders',
    match: ORDERS,
    reset() {},
    apply: (_, event) => handler(event),
    onRetry: () => failed.resolve(),
  })
  await store.append(PLACED)
  await started.promise
  await redactAndCompact(store)
  released.resolve()
  await failed.promise
  const error = await vi.waitUntil(
    async () => (await store.consumers.get(projection.consumer))?.error,
    10_000,
  )
  expect(error).not.toContain(EMAIL)
  await projection.close()
  database.close()
  expect(filesWith(folder, EMAIL)).toEqual([])
})

test('an owner that shares the directory, and has not read since the deletion, erases its dead letter', {
  tags: 'slow',
}, async () => {
  const folder = temporaryFolder()
  const writer = await openStore(folder, { shared: true })
  const store = await openStore(folder, { shared: true })
  await writer.append(PLACED)
  const consumer = await store.consume('mails', ORDERS, bounce, { ...QUIET, order: 'log' })
  await consumer.upTo()
  // After this event, the consumer waits for room instead of following the log.
  await writer.append({ entity: 'order:2', fact: 'placed', payload: { email: 'nobody' } })
  await sleep(300)
  await redactAndCompact(writer)
  expect(filesWith(folder, EMAIL)).toEqual([])
})

test.each(['reset', 'delete'] as const)(
  'the dead letters that an interrupted %s has left are purged',
  async (how) => {
    const folder = temporaryFolder()
    const store = await openStore(folder)
    await store.append(PLACED)
    const consumer = await store.consume('mails', ORDERS, bounce, QUIET)
    await consumer.upTo()
    await consumer.close()
    vi.spyOn(embeddedContextOf(store).state, 'replace').mockRejectedValueOnce(new Error('Killed.'))
    const changing =
      how === 'reset'
        ? store.consumers.reset('mails', { from: 'start' })
        : store.consumers.delete('mails')
    await expect(changing).rejects.toThrow('Killed.')
    await store.delete(PLACED.entity)
    await store.compact()
    expect([...filesWith(folder, EMAIL), ...filesWith(folder, PLACED.entity)]).toEqual([])
  },
)

test.each(['model', 'snapshot'] as const)(
  'an outdated state is removed although a %s of the same name is written meanwhile',
  async (kind) => {
    const folder = temporaryFolder()
    const store = await openStore(folder)
    await store.append(PLACED)
    const fold = {
      name: 'addresses',
      snapshotEvery: 1,
      initial: (): unknown[] => [],
      apply: (all: unknown[], { payload }: RecordedEvent) => [...all, payload],
    }
    const projection = store.project(fold, ORDERS)
    await projection.upTo()
    await projection.close()
    const { state } = embeddedContextOf(store)
    const dependsOn = state.dependsOn.bind(state)
    const reading = vi.spyOn(state, 'dependsOn').mockImplementationOnce(async (own, name) => {
      await state.set(kind, name, await state.get(kind, name), -1)
      return dependsOn(own, name)
    })
    await redactAndCompact(store)
    expect(reading).toHaveBeenCalledWith('snapshot', expect.stringContaining('addresses'))
    expect(filesWith(folder, EMAIL)).toEqual([])
  },
)

test('a consumer that is starting when the compaction asks it repeats no event', async () => {
  const store = await openStore(temporaryFolder())
  await (await store.consume('mails', ORDERS, () => {}, { from: 'start' })).close()
  await store.append([{ entity: 'other', fact: 'noted' }, PLACED])
  await store.delete('other')
  const { writer } = embeddedContextOf(store)
  const [call, ask] = [
    writer.call.bind(writer),
    consumerOwners(embeddedContextOf(store)).ask.bind(consumerOwners(embeddedContextOf(store))),
  ]
  const [saving, asked] = [gate(), gate()]
  vi.spyOn(writer, 'call').mockImplementation(async (declared, ...rest) => {
    if (declared === SAVE_CONSUMER) {
      saving.resolve()
      await asked.promise
    }
    return call(declared, ...rest)
  })
  const handled = gate()
  const handler = vi.fn(handled.resolve)
  vi.spyOn(consumerOwners(embeddedContextOf(store)), 'ask').mockImplementation(
    async (...request) => {
      const reply = ask(...request)
      setImmediate(asked.resolve)
      await handled.promise
      return reply
    },
  )
  const starting = store.consume('mails', ORDERS, handler, { from: 'start' })
  await saving.promise
  await store.compact()
  await (await starting).upTo()
  expect(handler).toHaveBeenCalledOnce()
})

test('the consumers of a frozen process are asked at the same time', { tags: 'slow' }, async () => {
  const store = await openStore(temporaryFolder())
  await using client = await Store.connect(
    (await store.serve({ port: 0, host: '127.0.0.1', anonymous: true })).url,
  )
  shrinkTimeouts({ ownerReply: 500 })
  const { writer } = contextOf(client, 'test')
  const call = writer.call.bind(writer)
  vi.spyOn(writer, 'call').mockImplementation((declared, given, options) => {
    if (declared !== HOLD_CONSUMER) return call(declared, given, options)
    const own = options as OwnerCall
    const ask = (request: OwnerRequest) =>
      request.to === 'passDeleted' ? sleep(1500) : own.ask?.(request)
    return call(declared, given, { ...own, ask } as never)
  })
  for (const name of ['a', 'b', 'c'])
    await client.consume(name, ORDERS, () => {}, { from: 'start' })
  await store.append(PLACED)

  const [ask, overrule] = [
    vi.spyOn(consumerOwners(embeddedContextOf(store)), 'ask'),
    vi.spyOn(consumerOwners(embeddedContextOf(store)), 'overrule'),
  ]
  await redactAndCompact(store)
  expect([ask, overrule].map(({ mock }) => mock.calls.length)).toEqual([3, 3])
  expect(ask.mock.invocationCallOrder[2]).toBeLessThan(overrule.mock.invocationCallOrder[0] ?? 0)
})

/** Returns a consumer that a compaction has put on standby. Its handler waits for `released`, and then appends. */
async function overruledConsumer() {
  const store = await openStore(temporaryFolder())
  const [started, released] = [gate(), gate()]
  const steps: string[] = []
  const consumer = await store.consume(
    'mails',
    ORDERS,
    async (_, { append, signal }) => {
      signal.addEventListener('abort', () => steps.push('aborted'))
      started.resolve()
      await released.promise
      await append({ entity: 'mail:1', fact: 'sent' })
      steps.push('handled')
    },
    { from: 'start' },
  )
  await store.append(PLACED)
  await started.promise
  // An owner that does not reply is overruled.
  vi.spyOn(consumerOwners(embeddedContextOf(store)), 'ask').mockResolvedValue(undefined)
  await redactAndCompact(store)
  await eventually(() => expect(consumer.active).toBe(false))
  return { store, consumer, released, steps }
}

test.each(['consumer', 'store'] as const)(
  'closing the %s waits for a handler of a run that a compaction has overruled',
  async (closed) => {
    const { released, steps, ...closable } = await overruledConsumer()
    const closing = closable[closed].close().then(() => steps.push('closed'))
    await Promise.race([closing, sleep(200)])
    released.resolve()
    await closing
    expect(steps).toEqual(['handled', 'closed'])
  },
)

test('the timeout of close() also applies to such a handler', async () => {
  const { consumer, released, steps } = await overruledConsumer()
  const closing = consumer.close({ timeoutMs: 0 })
  await Promise.race([closing, sleep(200)])
  released.resolve()
  await closing
  expect(steps[0]).toBe('aborted')
})
