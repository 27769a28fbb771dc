// The size of compressed segments, the speed of compressing them, and reads from them.
import { cpSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { Store } from 'tetralog'
import { inFreshFolder } from '../contenders/subjects.js'
import { type Contender, rate, type Settings, type Unit } from '../measurement.js'
import { allocatedBytes } from '../measurements/disk.js'
import { touch } from '../measurements/sink.js'
import type { Measure } from '../program.js'
import { randomNumbers } from '../workload.js'
import {
  batchesOf,
  entityOf,
  eventsOfEntity,
  fillSealed,
  type JsonEvent,
  workloadsOf,
} from './events.js'

/** The smallest cache, so that scattered reads decompress a block for each event, as in a large store. */
const cacheBytes = 1 << 20

export async function measureCompression(settings: Settings, measure: Measure): Promise<void> {
  const { events, folder } = settings
  for (const { name, count, payloadOf } of workloadsOf(events)) {
    const [plain, compressed] = [join(folder, `${name}-plain`), join(folder, name)]
    // A copy would not do, because it fills the holes of sparse files.
    for (const path of [plain, compressed]) await fillSealed(path, batchesOf(count, payloadOf))
    await compressAll(compressed)
    const named: Measure = (one) => measure({ ...one, name: `${name} JSON events: ${one.name}` })
    const size = `${count} events`
    await named({
      ...{ name: 'disk, all files, closed', unit: 'bytes/event', size, rounds: 1 },
      contenders: bothForms(plain, compressed, (path) => allocatedBytes(path) / count),
    })
    const round = () =>
      inFreshFolder(settings, (path) => {
        cpSync(plain, path, { recursive: true })
        return compressAll(path)
      })
    await named({
      ...{ name: 'compressing', unit: 'MB/s', size, rounds: Math.min(settings.rounds, 3) },
      contenders: [{ name: 'per core', kind: 'tetralog', round }],
    })
    await measureReads(plain, compressed, count, named)
  }
}

function bothForms<T>(
  plain: T,
  compressed: T,
  round: (of: T) => number | Promise<number>,
): Contender[] {
  return [
    { name: 'compressed', kind: 'tetralog', round: () => round(compressed) },
    { name: 'plain', kind: 'control', round: () => round(plain) },
  ]
}

/** Returns the megabytes of log per second of processor time, which leaves out the rests between the steps. */
async function compressAll(path: string): Promise<number> {
  await using store = await Store.open(path, { compressAfterBytes: 0 })
  const count = (ending: string) =>
    readdirSync(join(path, 'segments')).filter((name) => name.endsWith(ending)).length
  const [{ bytes, segments }, before] = [await store.stats(), process.cpuUsage()]
  while (count('.zst') < segments - 1) await sleep(100)
  const { user, system } = process.cpuUsage(before)
  return bytes / (user + system)
}

async function measureReads(plainPath: string, path: string, count: number, measure: Measure) {
  await using plain = await Store.open<JsonEvent>(plainPath)
  await using compressed = await Store.open<JsonEvent>(path, { cacheBytes })
  const read = (
    name: string,
    unit: Unit,
    items: number,
    work: (store: Store<JsonEvent>) => Promise<void>,
  ) =>
    measure({
      ...{ name, unit, size: `${count} events`, isWarmedUp: true, keepsGarbage: true },
      contenders: bothForms(plain, compressed, (store) => rate(items, () => work(store))),
    })
  const random = randomNumbers(2)
  const positions = Array.from({ length: Math.min(count, 10_000) }, () => random(count))
  await read('an event at a random position', 'reads/s', positions.length, async (store) => {
    for (const position of positions) touch((await store.event(position))?.payload.amount ?? 0)
  })
  const entities = positions.slice(0, 500).map(() => entityOf(random, count))
  let scattered = 0
  for (const entity of entities) scattered += await plain.stream(entity).count()
  await read(
    `streams of ${eventsOfEntity} scattered events`,
    'events/s',
    scattered,
    async (store) => {
      for (const entity of entities) {
        for (const { payload } of await store.stream(entity).toArray()) touch(payload.amount)
      }
    },
  )
  await read('scan, parsing each payload', 'events/s', count, async (store) => {
    for await (const batch of store.all().batches()) {
      for (const { payload } of batch) touch(payload.amount)
    }
  })
}
