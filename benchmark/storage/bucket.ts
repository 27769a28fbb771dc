// What a continuous backup costs the appends, how far it is behind, and how fast it is restored.
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import { type NewEvent, Store } from 'tetralog'
import { appendAhead, inFreshFolder } from '../contenders/subjects.js'
import { type Contender, median, rate, type Settings } from '../measurement.js'
import type { Measure } from '../program.js'
import { batchesOf, smallPayload } from './events.js'

const eventsPerSecond = 20_000
const callers = 64
const pollMs = 20

const bucketIn = (folder: string) => ({ url: pathToFileURL(join(folder, 'bucket')).href })

const p99 = (numbers: number[]): number =>
  numbers.sort((a, b) => a - b)[Math.floor(numbers.length * 0.99)] ?? Number.NaN

export async function measureBucket(settings: Settings, measure: Measure): Promise<void> {
  const events = [...batchesOf(Math.ceil(settings.events / 10), smallPayload)].flat()
  const size = `${events.length} events`
  const withStore = (hasBucket: boolean, work: (store: Store) => Promise<number>) =>
    inFreshFolder(settings, async (folder) => {
      const bucket = hasBucket ? bucketIn(folder) : undefined
      await using store = await Store.open(join(folder, 'store'), { bucket })
      return await work(store)
    })
  const both = (work: (store: Store) => Promise<number>): [Contender, Contender] => [
    { name: 'with a bucket', kind: 'tetralog', round: () => withStore(true, work) },
    { name: 'without', kind: 'control', round: () => withStore(false, work) },
  ]
  for (const [name, summarize] of Object.entries({ median, p99 })) {
    await measure({
      ...{ name: `bucket: time of an append at 20,000 events/s, ${name}`, unit: 'µs', size },
      contenders: both(async (store) => 1000 * summarize((await appendPaced(store, events)).took)),
    })
  }
  await measure({
    ...{ name: 'bucket: lag at 20,000 events/s, p99', unit: 'ms', size },
    rounds: Math.min(settings.rounds, 3),
    contenders: both((store) => lagOf(store, events)).slice(0, 1),
  })
  await measure({
    ...{ name: `bucket: appends of ${callers} callers`, unit: 'events/s', size },
    contenders: both((store) =>
      rate(events.length, async () => {
        const left = events.values()
        const caller = async () => {
          for (const event of left) await store.append(event)
        }
        await Promise.all(Array.from({ length: callers }, caller))
      }),
    ),
  })
  await measureRestore(settings, measure)
}

/**
 * Appends each event singly when it is due. Returns how long each append took, and when it resolved, in ms. It keeps only
 * these numbers, because collecting an object for each finished append would stop the thread for longer than the store does.
 */
async function appendPaced(store: Store, events: readonly NewEvent[]) {
  const [took, resolvedAt] = [new Float64Array(events.length), new Float64Array(events.length)]
  const pending = new Set<Promise<void>>()
  const start = performance.now()
  for (const [nth, event] of events.entries()) {
    while (performance.now() < start + (nth * 1000) / eventsPerSecond) await sleep(1)
    const begun = performance.now()
    const append: Promise<void> = store.append(event).then(() => {
      resolvedAt[nth] = performance.now()
      took[nth] = performance.now() - begun
      pending.delete(append)
    })
    pending.add(append)
  }
  await Promise.all(pending)
  return { took: [...took], resolvedAt: [...resolvedAt] }
}

/** The lag of an event is the time from the end of its append until `stats()` shows it in the bucket. */
async function lagOf(store: Store, events: readonly NewEvent[]): Promise<number> {
  const uploadedAt: number[] = []
  const watch = async () => {
    for (; uploadedAt.length < events.length; await sleep(pollMs)) {
      const position = (await store.stats()).bucket?.position ?? -1
      const now = performance.now()
      while (uploadedAt.length <= position) uploadedAt.push(now)
    }
  }
  const [{ resolvedAt }] = await Promise.all([appendPaced(store, events), watch()])
  return p99(resolvedAt.map((at, position) => (uploadedAt[position] ?? Number.NaN) - at))
}

async function measureRestore(settings: Settings, measure: Measure): Promise<void> {
  const { events, folder } = settings
  const bucket = bucketIn(folder)
  const store = await Store.open(join(folder, 'uploaded'), { bucket, durability: 'none' })
  await appendAhead(store, batchesOf(events, smallPayload))
  await store.close()
  const round = () =>
    inFreshFolder(settings, (target) =>
      rate(events, async () => void (await Store.restore(bucket, target))),
    )
  await measure({
    ...{ name: 'bucket: restoring and verifying', unit: 'events/s', size: `${events} events` },
    contenders: [{ name: 'with a bucket', kind: 'tetralog', round }],
  })
}
