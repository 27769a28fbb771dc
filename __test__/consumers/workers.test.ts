// One worker of `consume()` with `distribute`. remote/workers.test.ts has several.
import { once } from 'node:events'
import { expect, test, vi } from 'vitest'
import { type Consumer, type Delivery, manualTime, Store } from '../../index.js'
import { RECEIVE, SETTLE } from '../../src/consumers/pull/calls.js'
import { rejected, rejectedArgument } from '../helpers/refusals.js'
import {
  embeddedContextOf,
  eventsOf,
  memoryStore,
  openStore,
  temporaryFolder,
  testOfWriter,
} from '../helpers/stores.js'
import { eventually } from '../server/servers.js'

const WORKER = { from: 'start', distribute: true, leaseMs: 60_000, retryDelayMs: [1, 1] } as const

test('a worker handles each entity in order, and the next one continues after it', async () => {
  const folder = temporaryFolder()
  const seen: Record<string, number[]> = { a: [], b: [] }
  for (const head of [5, 11]) {
    const store = await openStore(folder)
    await store.append([...eventsOf('a', 3), ...eventsOf('b', 3)])
    const worker = await store.consume(
      'c',
      {},
      ({ entity, version }) => seen[entity]?.push(version),
      { ...WORKER, concurrency: 4 },
    )
    await worker.upTo()
    expect([worker.active, worker.position]).toEqual([true, head])
    await eventually(() => expect(worker.live).toBe(true))
    await store.close()
    await worker.stopped
    await rejected(() => worker.upTo(0), 'ERR_CLOSED')
  }
  expect(seen).toEqual({ a: [0, 1, 2, 3, 4, 5], b: [0, 1, 2, 3, 4, 5] })
})

test('a failing handler is retried and parked, and its append is stored once', async () => {
  const store = await memoryStore()
  await store.append(eventsOf('a', 1))
  const calls: string[] = []
  const handler = async (_: unknown, { append }: Delivery) => {
    await append({ entity: 'effects', fact: 'done' })
    throw new Error('broken')
  }
  const worker = await store.consume('c', { entity: 'a' }, handler, {
    ...WORKER,
    attempts: 3,
    onRetry: ({ attempt }) => calls.push(`retry ${attempt}`),
    onParked: ({ attempt }) => calls.push(`parked ${attempt}`),
  })
  await worker.upTo()
  expect(calls).toEqual(['retry 1', 'retry 2', 'parked 3'])
  expect(await store.consumers.get('c')).toMatchObject({ parked: 1, error: 'broken' })
  expect(await store.version('effects')).toBe(0)
})

test('an outage parks nothing', async () => {
  const store = await memoryStore()
  await store.append([...eventsOf('a', 1), ...eventsOf('b', 1)])
  let [failures, pauses] = [0, 0]
  const handler = () => {
    if (failures++ < 20) throw new Error('down')
  }
  const options = { ...WORKER, attempts: 3, concurrency: 2, onRetry() {}, onPaused: () => pauses++ }
  await (await store.consume('c', {}, handler, options)).upTo()
  expect([failures, pauses]).toEqual([22, 1])
  expect(await store.consumers.get('c')).toMatchObject({ parked: 0, paused: false })
})

testOfWriter('a worker renews its lease while the handler runs', async () => {
  const time = manualTime()
  await using store = await Store.memory({ time })
  await store.append(eventsOf('a', 1))
  const signals: AbortSignal[] = []
  const handler = (_: unknown, { signal }: Delivery) =>
    signals.push(signal) && once(signal, 'abort')
  const worker = await store.consume('c', {}, handler, {
    from: 'start',
    distribute: true,
    concurrency: 2,
  })
  await eventually(() => expect(signals).toHaveLength(1))
  await time.advance(60_000)
  expect(signals.map(({ aborted }) => aborted)).toEqual([false])
  await worker.close({ timeoutMs: 0 })
  expect(signals[0]?.aborted).toBe(true)
  expect(await store.consumers.receive('c')).toMatchObject([{ attempt: 1 }])
})

testOfWriter('a worker that is cut off while it checks a late lease uses no attempt', async () => {
  const time = manualTime()
  await using store = await Store.memory({ time })
  await store.append(eventsOf('a', 1))
  const { writer } = embeddedContextOf(store)
  const call = writer.call.bind(writer)
  const [checked, healed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
  let isCutOff = false
  const spy = vi.spyOn(writer, 'call').mockImplementation(async (declaration, ...rest) => {
    if (isCutOff && declaration.name === SETTLE.name) throw new Error('cut off')
    const reply = await call(declaration, ...rest)
    if (declaration.name === RECEIVE.name) await time.advance(0.6 * WORKER.leaseMs)
    if (declaration.name !== SETTLE.name) return reply
    isCutOff = true
    checked.resolve()
    return healed.promise.then(() => reply)
  })
  const attempts: number[] = []
  const handler = (_: unknown, { attempt }: Delivery) => attempts.push(attempt)
  const worker = await store.consume('c', {}, handler, { ...WORKER, attempts: 1 })
  await checked.promise
  await time.advance(2 * WORKER.leaseMs)
  const info = await store.consumers.get('c')
  spy.mockRestore()
  healed.resolve()
  expect(info).toMatchObject({ parked: 0, error: expect.stringMatching(/expired/) })
  await worker.upTo()
  expect(attempts).toEqual([1])
})

test('a name changes between workers and a single handler, and a handler may close its consumer', async () => {
  const store = await memoryStore()
  await store.append(eventsOf('a', 3))
  const seen: number[] = []
  for (const distribute of [true, false, true]) {
    const consumer: Consumer = await store.consume(
      'c',
      {},
      ({ position }) => seen.push(position) && consumer.close(),
      { from: 'start', distribute },
    )
    await consumer.stopped
    await eventually(async () => expect((await store.consumers.get('c'))?.running).toBe(false))
  }
  expect(seen).toEqual([0, 1, 2])
})

test("with the order 'none', a single handler runs the events of an entity side by side", async () => {
  const store = await memoryStore()
  await store.append(eventsOf('a', 3))
  const ends: (() => void)[] = []
  const handler = () => new Promise<void>((end) => ends.push(end))
  const consumer = await store.consume('c', {}, handler, {
    from: 'start',
    order: 'none',
    concurrency: 3,
  })
  await eventually(() => expect(ends).toHaveLength(3))
  for (const end of ends) end()
  await consumer.upTo()
})

test('options that do not fit are refused', async () => {
  const store = await memoryStore()
  const consume = (options: object) => () =>
    store.consume('c', {}, () => {}, { from: 'start', ...options })
  await rejectedArgument(consume({ leaseMs: 1000 }), 'options.leaseMs')
  await rejectedArgument(consume({ distribute: 'yes' }), 'options.distribute')
  await rejectedArgument(consume({ distribute: true, onExhausted: 'stop' }), 'options.onExhausted')
})
