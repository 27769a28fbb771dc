// Limits, pauses and leased runs among several processes: shared, connected, and on nodes.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { generateKey, type RecordedEvent, type Store } from '../../index.js'
import { consumerOwners } from '../../src/consumers/ownership/owners.js'
import { StartGate } from '../../src/consumers/run/start-gate.js'
import { RpcClient } from '../../src/remote/rpc/client.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { gate, nodeOf } from '../cluster/nodes.js'
import { embeddedContextOf, eventsOf, openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'
import { eventually, served } from '../server/servers.js'
import { connected, program } from './processes.js'

vi.setConfig({ testTimeout: 90_000 })

const WORKER = { from: 'start', distribute: true, leaseMs: 60_000 } as const
const two = async (open: () => Promise<Store>) => [await open(), await open()] as const
const jobs = (count: number) =>
  Array.from({ length: count }, (_, n) => ({ entity: `job:${n}`, fact: 'job' }))
const upTo = (count: number) => Array.from({ length: count }, (_, n) => n)

const PAIRS = {
  shared: (folder = temporaryFolder()) => two(() => openStore(folder, { shared: true })),
  connected: () => served().then(({ url, token }) => two(() => connected(url, { token }))),
  nodes: (journal = new MemoryJournal()) => two(async () => (await nodeOf(journal)).store),
}

describe.each(Object.entries(PAIRS))('%s', (_, pair) => {
  test('globalConcurrency holds for all workers together', async () => {
    const stores = await pair()
    const end = gate()
    let [running, most] = [0, 0]
    const handle = async () => {
      most = Math.max(most, ++running)
      await end.promise
      running--
    }
    const options = { ...WORKER, concurrency: 2, globalConcurrency: 3 }
    const [worker] = await Promise.all(stores.map((one) => one.consume('c', {}, handle, options)))
    const receipt = await stores[0].append(jobs(8))
    await eventually(() => expect(running).toBe(3))
    expect(await stores[1].consumers.receive('c')).toEqual([])
    end.resolve()
    await worker?.upTo(receipt)
    expect(most).toBe(3)
  })

  test.each([false, true])(
    'a rate limit outlasts its process (distribute: %s)',
    async (distribute) => {
      const [a, b] = await pair()
      const handle = vi.fn()
      const options = {
        from: 'start',
        distribute,
        rateLimit: { max: 3, windowMs: 3_600_000 },
      } as const
      await a.append(jobs(2))
      await (await a.consume('c', {}, handle, options)).upTo()
      const next = await b.consume('c', {}, handle, options)
      await a.close()
      await b.append(jobs(5))
      await next.upTo(2)
      await expect(next.upTo(3, { signal: AbortSignal.timeout(200) })).rejects.toThrow()
      expect(handle).toHaveBeenCalledTimes(3)
    },
  )

  test.each([false, true])(
    'another process pauses and resumes (distribute: %s)',
    async (distribute) => {
      const [a, b] = await pair()
      const handle = vi.fn()
      const consumer = await a.consume('c', {}, handle, { from: 'start', distribute })
      await b.consumers.pause('c')
      const receipt = await b.append(jobs(2))
      await expect(consumer.upTo(receipt, { signal: AbortSignal.timeout(200) })).rejects.toThrow()
      for (const store of [a, b])
        expect(await store.problems()).toContainEqual(
          expect.objectContaining({ code: 'CONSUMER_PAUSED_MANUALLY', name: 'c' }),
        )
      expect(handle).not.toHaveBeenCalled()
      await b.consumers.resume('c')
      await consumer.upTo(receipt)
    },
  )

  test('two workers handle the runs of a key in order, around failures', {
    tags: 'slow',
  }, async () => {
    const stores = await pair()
    const seen: number[] = []
    const handle = ({ version }: RecordedEvent, { attempt }: { attempt: number }) => {
      if (version % 70 === 69 && attempt === 1) throw new Error('broken')
      seen.push(version)
    }
    const options = { ...WORKER, concurrency: 2, retryDelayMs: [1, 1], onRetry() {} } as const
    const [worker] = await Promise.all(stores.map((one) => one.consume('c', {}, handle, options)))
    await worker?.upTo(await stores[0].append(eventsOf('a', 300)))
    expect(seen).toEqual(upTo(300))
  })
})

test('a node follows a pause whose request has not reached it', async () => {
  const [a, b] = await PAIRS.nodes()
  const handle = vi.fn()
  const consumer = await a.consume('c', {}, handle, { from: 'start' })
  const reading = vi.spyOn(StartGate.prototype, 'readPause')
  onTestFinished(() => reading.mockRestore())
  vi.spyOn(consumerOwners(embeddedContextOf(b)), 'ask').mockResolvedValue(undefined)
  await b.consumers.pause('c')
  await eventually(() => expect(reading).toHaveResolved())
  const receipt = await b.append(jobs(2))
  await expect(consumer.upTo(receipt, { signal: AbortSignal.timeout(200) })).rejects.toThrow()
  expect(handle).not.toHaveBeenCalled()
  await b.consumers.resume('c')
  await consumer.upTo(receipt)
})

describe('a connected worker', () => {
  async function start() {
    const { url, token, store } = await served()
    return { store, client: await connected(url, { token }) }
  }

  test('makes few calls for many events of a key, and gets events with their leases', async () => {
    const { store, client } = await start()
    const worker = await client.consume('c', {}, () => {}, WORKER)
    const call = vi.spyOn(RpcClient.prototype, 'call')
    const names = () => call.mock.calls.map(([{ name }]) => name)
    for (let nth = 0; nth < 10; nth++) await worker.upTo(await store.append(eventsOf('a', 1)))
    // The writer leaves out an event that it cannot read without waiting.
    expect(names().filter((name) => name.startsWith('read')).length).toBeLessThan(10)
    await worker.upTo(await store.append(eventsOf('a', 2000)))
    expect(names().length).toBeLessThan(1000)
    call.mockRestore()
  })

  test('gives back what it has leased ahead when a handler takes long', async () => {
    const { store, client } = await start()
    const [started, slow] = [gate(), gate()]
    const handle = async ({ entity }: RecordedEvent) => {
      if (entity !== 'job:0') return
      started.resolve()
      await slow.promise
    }
    const worker = await client.consume('c', {}, handle, WORKER)
    await worker.upTo(await store.append(eventsOf('quick', 100)))
    await store.append(jobs(10))
    await started.promise
    const others: number[] = []
    await eventually(async () => {
      for (const { attempt } of await store.consumers.receive('c')) others.push(attempt)
      expect(others.length).toBeGreaterThanOrEqual(9)
    })
    expect(new Set(others)).toEqual(new Set([1]))
    slow.resolve()
  })

  test('starts no event of its run once pause() has resolved', async () => {
    const { store, client } = await start()
    let count = 0
    const handle = () => (++count > 200 ? new Promise(setImmediate) : undefined)
    await store.append(eventsOf('a', 20_000))
    const worker = await client.consume('c', {}, handle, WORKER)
    await worker.upTo(300)
    await store.consumers.pause('c')
    const before = count
    await store.consumers.receive('c', { waitMs: 200 })
    expect(count).toBe(before)
  })

  test('that one event of a run keeps killing loses nothing, and parks only that event', {
    tags: 'slow',
  }, async () => {
    const { url, token, store } = await served()
    const file = join(temporaryFolder(), 'handled')
    const source = `
      import { appendFileSync } from 'node:fs'
      const store = await Store.connect(given.url, { token: given.token })
      await store.consume('c', {}, ({ version }) => {
        if (version === 100) process.kill(process.pid, 'SIGKILL')
        else appendFileSync(given.file, version + ' ')
      }, { from: 'start', distribute: true, leaseMs: 2000, attempts: 2, retryDelayMs: [1, 1] })`
    allowWarnings('TETRALOG_HANDLER_FAILED')
    await store.append(eventsOf('a', 120))
    const parked = vi
      .waitFor(async () => expect((await store.consumers.get('c'))?.parked).toBe(1), {
        timeout: 80_000,
        interval: 200,
      })
      .then(() => true)
    for (let isParked = false; !isParked;)
      isParked = await Promise.race([
        parked,
        program(source, { url, token, file }).ended.then(() => false),
      ])
    expect(await store.consumers.parked('c').toArray()).toMatchObject([
      { position: 100, attempts: 2 },
    ])
    const handled = readFileSync(file, 'utf8').trim().split(' ').map(Number)
    expect([...new Set(handled)]).toEqual(upTo(100))
    expect(handled.filter((version, nth) => version > (handled[nth - 1] ?? -1) + 1)).toEqual([])
  })

  test('decrypts the events that come with its leases', async () => {
    const [{ url, token }, vault] = [await served(), await openStore(temporaryFolder())]
    const client = await connected(url, { token, encryption: { keys: generateKey(), vault } })
    const encrypt = { subject: 'ada' }
    await client.append(upTo(50).map((payload) => ({ entity: 'a', fact: 'job', payload, encrypt })))
    const seen: unknown[] = []
    await (
      await client.consume('c', { fact: 'job' }, ({ payload }) => seen.push(payload), WORKER)
    ).upTo()
    expect(seen).toEqual(upTo(50))
  })

  test('gets large events, and skips a deleted one of its run', async () => {
    const { store, client } = await start()
    const sizes: number[] = []
    const handle = ({ payload }: RecordedEvent) => sizes.push((payload as string).length)
    const worker = await client.consume('c', { fact: 'job' }, handle, WORKER)
    const event = (size: number) => ({ entity: 'a', fact: 'job', payload: 'x'.repeat(size) })
    await worker.upTo(await store.append(Array(50).fill(event(1))))
    await store.consumers.pause('c')
    await store.append([event(2), { ...event(3), tags: ['gone'] }, event(300_000), event(4)])
    await store.delete({ tags: { any: ['gone'] } })
    await store.consumers.resume('c')
    await worker.upTo()
    expect(sizes.slice(50)).toEqual([2, 300_000, 4])
  })
})
