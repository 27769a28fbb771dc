// The program behind `npm run bench cold`. It measures reads from a bucket that takes 30 ms for each request, and what they cost the
// reads of local events.
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { setEnvironmentData } from 'node:worker_threads'
import { Store } from 'tetralog'
import { appendAhead } from '../contenders/subjects.js'
import { median, type Settings, type Taken, type Unit } from '../measurement.js'
import { allocatedBytes } from '../measurements/disk.js'
import { touch } from '../measurements/sink.js'
import { type Measure, runProgram } from '../program.js'
import {
  batchesOf,
  entityOf,
  eventsOfEntity,
  fillSealed,
  type JsonEvent,
  workloadsOf,
} from '../storage/events.js'
import { randomNumbers } from '../workload.js'

const bucket = { url: fileURLToPath(new URL('./distant-bucket.js', import.meta.url)) }
const requests = new Int32Array(new SharedArrayBuffer(4))
const options = { bucket: { ...bucket, localBytes: 0 }, segmentMaxBytes: 32 << 20 }

type Reader = Store<JsonEvent>

async function measureColdSegments(settings: Settings, measure: Measure): Promise<void> {
  for (const { name, count, payloadOf } of workloadsOf(settings.events)) {
    const [path, size] = [join(settings.folder, `${name}-cold`), `${count} events`]
    setEnvironmentData('distant bucket', { folder: `${path}-bucket`, requests })
    await fillSealed(path, batchesOf(count, payloadOf), options.segmentMaxBytes)
    const bytes = await offloadAll(path)
    const measureCold = (
      what: string,
      unit: Unit,
      round: () => Promise<Taken>,
      rounds = settings.rounds,
    ) =>
      measure({
        ...{ name: `${name} JSON events: ${what}`, unit, size, rounds },
        contenders: [{ name: 'cold', kind: 'tetralog', round }],
      })
    await measureCold(
      'left on disk, all files',
      'bytes/event',
      async () => allocatedBytes(path) / count,
      1,
    )

    const random = randomNumbers(3)
    const reads = {
      'a cold event': (store: Reader) => store.event(random(count)),
      [`a cold stream of ${eventsOfEntity} events`]: (store: Reader) =>
        store.stream(entityOf(random, count)).toArray(),
    }
    for (const [what, read] of Object.entries(reads)) {
      await measureCold(what, 'ms', async () => (await uncached(path, read)).ms)
      await measureCold(
        `requests for ${what}`,
        'requests',
        async () => (await uncached(path, read)).requests,
      )
    }
    const rounds = Math.min(settings.rounds, 3)
    await measureCold(
      'cold scan, parsing each payload',
      'MB/s',
      async () => bytes / 1000 / (await uncached(path, scan)).ms,
      rounds,
    )
    await measureCold(
      'requests for a cold scan',
      'requests',
      async () => (await uncached(path, scan)).requests,
      1,
    )
    if (name === 'large') await measureLocalReads(path, count, measure)
  }
}

/** Returns the bytes of the log. */
async function offloadAll(path: string): Promise<number> {
  await using store = await Store.open(path, options)
  for (; ; await sleep(100)) {
    const { bytes, coldBytes } = await store.stats()
    // Only the header of the newest segment stays.
    if (bytes - coldBytes < 10_000) return bytes
  }
}

async function scan(store: Reader): Promise<void> {
  for await (const batch of store.all().batches()) {
    for (const { payload } of batch) touch(payload.amount)
  }
}

/** Opens the store with an empty cache. The first read waits for the thread that talks to the bucket. */
async function openReader(path: string): Promise<Reader> {
  const store = await Store.open<JsonEvent>(path, { readOnly: true, bucket })
  await store.event(0)
  return store
}

async function uncached(path: string, read: (store: Reader) => Promise<unknown>) {
  await using store = await openReader(path)
  const [before, began] = [Atomics.load(requests, 0), performance.now()]
  await read(store)
  return { ms: performance.now() - began, requests: Atomics.load(requests, 0) - before }
}

/** The scan only counts its events, so that the reads compete with the engine, and not with the program. */
async function measureLocalReads(path: string, count: number, measure: Measure): Promise<void> {
  await using writer = await Store.open(path, { bucket, durability: 'none' })
  const event = { entity: 'recent', fact: 'placed', payload: { amount: 1 } }
  await appendAhead(writer, [Array.from({ length: eventsOfEntity }, () => event)])
  await writer.close()
  const timeBeside = async (work: (store: Reader) => Promise<unknown>): Promise<Taken> => {
    await using store = await openReader(path)
    const times: number[] = []
    let isDone = false
    const working = work(store).finally(() => {
      isDone = true
    })
    do {
      const began = performance.now()
      await store.stream('recent').toArray()
      times.push(1000 * (performance.now() - began))
      await sleep(1)
    } while (!isDone)
    await working
    return { value: median(times), parts: { longest: Math.max(...times) } }
  }
  const pass = async (store: Reader): Promise<void> => {
    for await (const batch of store.all().batches()) touch(batch.length)
  }
  await measure({
    ...{ name: `a local stream of ${eventsOfEntity} events`, unit: 'µs', size: `${count} events` },
    contenders: [
      { name: 'beside a cold scan', kind: 'tetralog', round: () => timeBeside(pass) },
      { name: 'alone', kind: 'control', round: () => timeBeside(() => sleep(500)) },
    ],
  })
}

await runProgram({
  name: 'cold',
  events: 'events of the store with small payloads; the one with large payloads has a tenth',
  usual: { events: 2_000_000, rounds: 9, smoke: 5000 },
  work: measureColdSegments,
})
