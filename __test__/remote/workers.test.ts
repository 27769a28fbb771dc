// Several workers of one consumer: shared, connected, and on nodes.

import { randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, test, vi } from 'vitest'
import type { Filter } from '../../index.js'
import { generateKey, type Store } from '../../index.js'
import { DELETE_CONSUMER } from '../../src/consumers/calls.js'
import { contextOf } from '../../src/store.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { clusterOf, gate, hold, nodeOf, servedNode, twoNodes } from '../cluster/nodes.js'
import { rejected, rejectedArgument } from '../helpers/refusals.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { allowWarnings } from '../helpers/warnings.js'
import { eventually, served } from '../server/servers.js'
import { connected, program } from './processes.js'

vi.setConfig({ testTimeout: 90_000 })

const WORKER = { from: 'start', distribute: true, leaseMs: 60_000 } as const
const JOB = { fact: 'job' }
const jobs = (entities: string) => [...entities].map((entity) => ({ entity, ...JOB }))
const two = async (open: () => Promise<Store>) => [await open(), await open()] as const

const PAIRS = {
  shared: (folder = temporaryFolder()) => two(() => openStore(folder, { shared: true })),
  connected: () => served().then(({ url, token }) => two(() => connected(url, { token }))),
  nodes: (journal = new MemoryJournal()) => two(async () => (await nodeOf(journal)).store),
  linked: (journal = new MemoryJournal()) => two(async () => (await servedNode(journal)).store),
}

async function worker(
  store: Store,
  until?: Promise<void>,
  filter: Filter = JOB,
  options: object = WORKER,
) {
  const seen: number[] = []
  const consumer = await store.consume(
    'c',
    filter,
    ({ position }) => seen.push(position) && until,
    { from: 'start', ...options },
  )
  return { seen, consumer }
}

describe.each(Object.entries(PAIRS))('%s', (_, pair) => {
  test('each worker takes a share, and one goes on when the other closes', async () => {
    const [[a, b], [endA, endB]] = [await pair(), [gate(), gate()]]
    const [first, second] = [await worker(a, endA.promise), await worker(b, endB.promise)]
    await b.append(jobs('xy'))
    await eventually(() => expect([first.seen.length, second.seen.length]).toEqual([1, 1]))
    endA.resolve()
    await a.close()
    // The second worker's lease outlasts the change of the writer.
    expect(await b.consumers.receive('c')).toEqual([])
    endB.resolve()
    await second.consumer.upTo((await b.append(jobs('xy'))).lastPosition)
    expect([...first.seen, ...second.seen].sort()).toEqual([0, 1, 2, 3])
  })

  test('timers go to the workers, whose definition the other side cannot replace', {
    tags: 'slow',
  }, async () => {
    const [a, b] = await pair()
    const { seen, consumer } = await worker(a, undefined, JOB, { ...WORKER, due: { afterMs: 300 } })
    await rejected(() => b.consumers.create('c', JOB, { from: 'start' }), 'ERR_CONSUMER_RUNNING')
    const before = Date.now()
    await b.append(jobs('xy'))
    await eventually(() => expect(seen).toEqual([0, 1]))
    expect(Date.now() - before).toBeGreaterThanOrEqual(300)
    await consumer.upTo()
    await eventually(async () =>
      expect((await b.consumers.get('c'))?.workers).toMatchObject([{ pid: process.pid }]),
    )
  })

  test('a worker at which everything fails backs off, and uses up no attempts', {
    tags: 'slow',
  }, async () => {
    const [a, b] = await pair()
    const options = { ...WORKER, attempts: 3, retryDelayMs: [1, 1], onRetry() {} } as const
    let failures = 0
    const healthy = await a.consume('c', JOB, () => sleep(30), options)
    await b.consume('c', JOB, () => Promise.reject(++failures), options)
    await a.append(jobs('abcdefghijklmnopqrstuvwxyz'))
    await healthy.upTo()
    expect(await a.consumers.parked('c').toArray()).toEqual([])
    expect(failures).toBeLessThan(100)
  })

  test('a consumer is created, used, changed and deleted from either side', async () => {
    allowWarnings('TETRALOG_HANDLER_FAILED')
    const [a, b] = await pair()
    await Promise.all(
      [a, b].flatMap((store) => [
        rejectedArgument(() => store.consume('new', JOB, () => {}), 'options.from'),
        rejectedArgument(() => store.consumers.create('c', JOB), 'options.from'),
      ]),
    )
    await Promise.all([a, b].map(({ consumers }) => consumers.create('c', JOB, { from: 'start' })))
    await a.append(jobs('xx'))
    const wait = { waitMs: 60_000 }
    expect(await b.consumers.receive('c', wait)).toMatchObject([{ event: { position: 0 } }])
    for (const { consumers } of [a, b])
      await rejectedArgument(() => consumers.settle('c', { done: [1] }), 'settlement.done')
    await a.consumers.settle('c', { done: [0] })
    await a.consumers.create('c', JOB, { from: 'start', attempts: 2 })
    await b.consumers.create('c', JOB, { attempts: 1 })
    const second = await a.consumers.receive('c', wait)
    expect(second).toMatchObject([{ event: { position: 1 } }])
    await a.consumers.settle('c', { retry: second.map(({ lease }) => lease) })
    expect(await a.consumers.parked('c').toArray()).toMatchObject([{ position: 1 }])
    const { consumer } = await worker(b)
    const stopped = rejectedArgument(() => consumer.stopped, 'name')
    expect(await a.consumers.delete('c')).toBe(true)
    await stopped
    expect(await b.consumers.get('c')).toBeUndefined()
  })
})

describe('a node that has not heard of a change hands out no leases of its earlier run', () => {
  /** Runs a consumer on `a`, and changes it on `b`. Then `a` is asked for events before it hears of the change. */
  async function receiveAfter(change: (b: Store) => Promise<unknown>) {
    const { a, b } = await twoNodes()
    await a.store.consumers.create('c', JOB, { from: 'start' })
    await a.store.append(jobs('x'))
    await b.store.sync()
    const resume = hold(a.way)
    // Before `b` takes the lease, it asks `a` to save, and would wait seconds for the reply.
    const ask = vi.spyOn(clusterOf(b.store).requests, 'ask').mockResolvedValue(undefined)
    await change(b.store)
    ask.mockRestore()
    const received = a.store.consumers.receive('c')
    setTimeout(resume, 100)
    return { a: a.store, b: b.store, received }
  }

  test('after new options', async () => {
    allowWarnings('TETRALOG_HANDLER_FAILED')
    const { a, b, received } = await receiveAfter(({ consumers }) =>
      consumers.create('c', JOB, { from: 'start', attempts: 1 }),
    )
    expect(await received).toMatchObject([{ event: { position: 0 }, attempt: 1 }])
    expect(await b.consumers.receive('c')).toEqual([])
    expect(
      await a.consumers.settle('c', { retry: (await received).map(({ lease }) => lease) }),
    ).toEqual({ ignored: [] })
    expect(await a.consumers.parked('c').toArray()).toMatchObject([{ position: 0 }])
  })

  test('after a reset', async () => {
    const { received } = await receiveAfter(({ consumers }) =>
      consumers.reset('c', { from: 'now' }),
    )
    expect(await received).toEqual([])
  })

  test('after a deletion', async () => {
    const { received } = await receiveAfter(({ consumers }) => consumers.delete('c'))
    await rejectedArgument(() => received, 'name')
  })
})

test('create() on a node that has not heard of a change restores the earlier options', async () => {
  const { a, b } = await twoNodes()
  const create = (store: Store, owner: string) =>
    store.consumers.create('c', JOB, { from: 'start', metadata: { owner } })
  await create(a.store, 'first')
  await b.store.sync()
  const resume = hold(b.way)
  await create(a.store, 'second')
  setTimeout(resume, 100)
  await create(b.store, 'first')
  await a.store.sync()
  expect((await a.store.consumers.get('c'))?.pull?.metadata).toEqual({ owner: 'first' })
})

test('linked nodes send no requests through the journal', async () => {
  const [a, b] = await PAIRS.linked()
  await a.consumers.create('c', JOB, { from: 'start' })
  await b.sync()
  const ask = vi.spyOn(clusterOf(b).requests, 'ask')
  // A connection that is slow at first is made again later.
  await eventually(async () => {
    await a.consumers.receive('c')
    ask.mockClear()
    await b.consumers.receive('c')
    expect(ask).not.toHaveBeenCalled()
  })
})

test.each([
  ['a single handler', {}],
  ['a worker with other filters', WORKER],
])('a worker is on standby beside %s, and then backfills', async (_, options) => {
  const [a, b] = await PAIRS.connected()
  const end = gate()
  await a.append(jobs('x'))
  const old = await worker(a, end.promise, JOB, options)
  await eventually(() => expect(old.seen).toEqual([0]))
  if (options !== WORKER)
    await rejected(() => b.consumers.create('c', {}, { from: 'start' }), 'ERR_CONSUMER_RUNNING')
  const next = await worker(b, undefined, { fact: ['job', 'new'] })
  expect(next.consumer.active).toBe(false)
  await a.append({ entity: 'y', fact: 'new' })
  end.resolve()
  await old.consumer.upTo()
  await old.consumer.close()
  await eventually(() => expect([old.seen, next.seen]).toEqual([[0], [1]]))
})

test('a worker does not begin an event whose lease has expired on the way', {
  tags: 'slow',
}, async () => {
  const { store, port, token } = await served({ host: '127.0.0.1' })
  const relay = await relayTo(port)
  const { seen, consumer } = await worker(await connected(relay.url, { token }), undefined, JOB, {
    ...WORKER,
    leaseMs: 400,
    attempts: 100,
  })
  await eventually(() => expect(consumer.live).toBe(true))
  relay.partition('down')
  await store.append(jobs('x'))
  await eventually(async () => expect((await store.consumers.get('c'))?.error).toMatch(/expired/))
  await store.consumers.settle('c', { done: [0] })
  relay.heal()
  await consumer.upTo((await store.append(jobs('x'))).position)
  expect(new Set(seen)).toEqual(new Set([1]))
})

test('a worker keeps the metadata, and a standby does not create a deleted consumer again', {
  tags: 'slow',
}, async () => {
  const [a, b] = await PAIRS.connected()
  await a.consumers.create('c', JOB, { from: 'start', metadata: 'kept' })
  const active = (await worker(a)).consumer
  await eventually(() => expect(active.live).toBe(true))
  expect((await a.consumers.get('c'))?.pull?.metadata).toBe('kept')
  const stopped = [active, (await worker(b, undefined, {})).consumer].map((one) =>
    rejectedArgument(() => one.stopped, 'name'),
  )
  await contextOf(a, 'test').writer.call(DELETE_CONSUMER, 'c')
  await Promise.all(stopped)
})

test('an event whose handler kills the only process is parked, and no other', {
  tags: 'slow',
}, async () => {
  const folder = temporaryFolder()
  const source = `
    const store = await Store.open(given.folder)
    if ((await store.head()) < 0) await store.append(['poison', 'innocent'].map((entity) => ({ entity, fact: 'job' })))
    const options = { distribute: true, concurrency: 2, attempts: 2, leaseMs: 3000, retryDelayMs: [1, 1] }
    await (await store.consume('c', {}, ({ entity }) => entity === 'poison' && process.kill(process.pid, 'SIGKILL'), { from: 'start', ...options })).upTo()
    await store.close()`
  let runs = 1
  while ((await program(source, { folder }).ended).code !== 0) expect(++runs).toBeLessThan(8)
  expect(await (await openStore(folder)).consumers.parked('c').toArray()).toMatchObject([
    { key: 'poison' },
  ])
})

test('a worker without ref lets its process end', async () => {
  const source = `
    const store = await Store.open(given.folder, { shared: true })
    ;(await store.consume('c', {}, () => {}, { from: 'start', distribute: true })).unref()`
  expect((await program(source, { folder: temporaryFolder() }).ended).code).toBe(0)
})

test.each(['consume', 'receive'])(
  'a lease of %s() lasts while its event is downloaded',
  { tags: 'slow' },
  async (how) => {
    const { store, port, token } = await served({ host: '127.0.0.1' })
    const relay = await relayTo(port)
    const client = await connected(relay.url, { token })
    await store.append({ entity: 'x', ...JOB, payload: randomBytes(400_000) })
    relay.set({ bytesPerSecond: 60_000 }, 'down')
    const options = { leaseMs: 3500, attempts: 1 }
    if (how === 'consume')
      await (await worker(client, undefined, JOB, { ...WORKER, ...options })).consumer.upTo()
    else {
      await client.consumers.create('c', JOB, { from: 'start', ...options })
      const renew = (await client.consumers.receive('c')).map(({ lease }) => lease)
      expect([renew.length, await store.consumers.settle('c', { renew })]).toEqual([
        1,
        { ignored: [] },
      ])
    }
    expect(await store.consumers.get('c')).toMatchObject({ parked: 0, error: undefined })
  },
)

test('an event uses up no attempt while its worker waits for the vault, or loses its connection', {
  tags: 'slow',
}, async () => {
  const [events, secrets, keys] = [
    await served({ host: '127.0.0.1' }),
    await served({ host: '127.0.0.1' }),
    generateKey(),
  ]
  const [toEvents, toVault] = [await relayTo(events.port), await relayTo(secrets.port)]
  const shop = await connected(events.url, {
    token: events.token,
    encryption: { keys, vault: secrets.store },
  })
  await shop.append({ entity: 'x', ...JOB, payload: 1, encrypt: { subject: 'ada' } })
  const vault = await connected(toVault.url, { token: secrets.token })
  const store = await connected(toEvents.url, { token: events.token, encryption: { keys, vault } })
  toVault.partition()
  const attempts: number[] = []
  const options = { distribute: true, attempts: 1, leaseMs: 400 }
  const consumer = await store.consume('c', JOB, (_, { attempt }) => attempts.push(attempt), {
    from: 'start',
    ...options,
  })
  await sleep(1200)
  toEvents.partition()
  await eventually(async () =>
    expect((await events.store.consumers.get('c'))?.error).toMatch(/expired/),
  )
  for (const relay of [toEvents, toVault]) relay.heal()
  await consumer.upTo()
  expect([attempts, await events.store.consumers.parked('c').count()]).toEqual([[1], 0])
})

test('once close() has resolved, another client can reset the consumer', async () => {
  const { store, port, token } = await served({ host: '127.0.0.1' })
  const relay = await relayTo(port)
  const { consumer } = await worker(await connected(relay.url, { token }), undefined, JOB, {})
  relay.set({ delayMs: 200 }, 'up')
  await consumer.close()
  await store.consumers.reset('c', { from: 'start' })
  expect((await store.consumers.get('c'))?.running).toBe(false)
})
