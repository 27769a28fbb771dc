// The stream, and the latest event, of one random entity after another.
import { join } from 'node:path'
import { type ReadOptions, Store } from 'tetralog'
import { batchSize, fillStore } from '../contenders/subjects.js'
import { type Contender, type Measurement, rate, type Settings } from '../measurement.js'
import { EventSource, entityCount, randomEntities, type WorkloadEvent } from '../workload.js'
import type { Filled } from './filled.js'
import { touch } from './sink.js'

export const nameOfStream = 'stream of a random entity'
export const nameOfLatest = 'latest of a random entity'
export const nameOfLatestOfMany = 'latest of a random entity among many'
/** Nine times as many as the cache of `latest()` has room for. */
const manyEntities = 300_000
const mostStreams = 5000
const mostLatest = 50_000
const page = 50
const waysOfLatest = ['latest()', `latest() of ${page} at once`] as const

export function streams({ store, peers, events }: Filled): Measurement {
  const entities = randomEntities(Math.min(mostStreams, events), events)
  const round = () =>
    rate(entities.length, async () => {
      await readStreams(store, entities)
    })
  return {
    name: nameOfStream,
    unit: 'reads/s',
    isWarmedUp: true,
    size: `${entities.length} reads of about ${Math.ceil(events / entityCount)} events`,
    contenders: [
      { name: 'stream().toArray()', kind: 'tetralog', round },
      ...eachOf(peers, entities, (peer, entity) => peer.stream(entity)),
    ],
  }
}

export function latest({ store, peers, events }: Filled): Measurement {
  const entities = randomEntities(Math.min(mostLatest, events), events)
  const round = () => rate(entities.length, () => readLatest(store, entities))
  const together = () =>
    rate(entities.length, async () => {
      for (let at = 0; at < entities.length; at += page) {
        for (const event of await store.latest<WorkloadEvent>(entities.slice(at, at + page)))
          touch(event?.payload.length ?? 0)
      }
    })
  return {
    name: nameOfLatest,
    unit: 'reads/s',
    isWarmedUp: true,
    size: `${entities.length} reads`,
    contenders: [
      { name: waysOfLatest[0], kind: 'tetralog', round },
      { name: waysOfLatest[1], kind: 'tetralog', round: together },
      ...eachOf(peers, entities, (peer, entity) => peer.latest(entity)),
    ],
  }
}

/** Measures `latest()` where most calls miss its cache. */
export async function latestOfMany(
  { folder, events }: Settings,
  take: (measurement: Measurement) => Promise<void>,
): Promise<void> {
  const [path, count] = [join(folder, 'latest-of-many'), Math.min(manyEntities, 2 * events)]
  const source = new EventSource({ entities: count, isEveryEntityFirst: true })
  await fillStore(path, source.batches(count, batchSize))
  await using store = await Store.open(path)
  const entities = randomEntities(count, count, count)
  const round = () => rate(count, () => readLatest(store, entities))
  await take({
    name: nameOfLatestOfMany,
    unit: 'reads/s',
    isWarmedUp: true,
    size: `${count} reads of as many entities`,
    contenders: [{ name: waysOfLatest[0], kind: 'tetralog', round }],
  })
}

/** Gives the number of events in the streams. */
export async function readStreams(
  store: Store,
  entities: readonly string[],
  options: ReadOptions = {},
): Promise<number> {
  let count = 0
  for (const entity of entities) {
    for (const event of await store.stream<WorkloadEvent>(entity, options).toArray()) {
      touch(event.payload.length)
      count += 1
    }
  }
  return count
}

export async function readLatest(store: Store, entities: readonly string[]): Promise<void> {
  for (const entity of entities) {
    touch((await store.latest<WorkloadEvent>(entity))?.payload.length ?? 0)
  }
}

function eachOf(
  peers: Filled['peers'],
  entities: readonly string[],
  read: (peer: Filled['peers'][number]['store'], entity: string) => number,
): Contender[] {
  return peers.map(({ name, store }) => ({
    name,
    kind: 'peer',
    round: () =>
      rate(entities.length, () => {
        for (const entity of entities) touch(read(store, entity))
      }),
  }))
}
