// Deletions, compaction and backups, beside copies of the same files and beside a store where nothing of that happens.
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { Store } from 'tetralog'
import { batchSize, fillStore, inFreshFolder } from '../contenders/subjects.js'
import {
  type Contender,
  type Measurement,
  milliseconds,
  rate,
  type Settings,
} from '../measurement.js'
import { EventSource, entityName, randomEntities, type WorkloadEvent } from '../workload.js'
import { touchTwo } from './scan.js'
import { touch } from './sink.js'

export const payloadBytes = 1024
const deletions = 10_000
const streams = 5000

/** Matches half of all entities, by the beginnings of their numbers. */
export const half = {
  entity: [1, 2, 3, 4, 50, 51, 52, 53, 54].map((digits) => ({ prefix: entityName(digits) })),
}

function source(): EventSource {
  return new EventSource({ payloadBytes })
}

/** Does the work with a filled store, and its folder. */
function inFilledStore<T>(
  settings: Settings,
  work: (store: Store, path: string, folder: string) => Promise<T>,
): Promise<T> {
  return inFreshFolder(settings, async (folder) => {
    const path = join(folder, 'filled')
    await fillStore(path, source().batches(settings.events, batchSize))
    execFileSync('sync')
    await using store = await Store.open(path)
    return await work(store, path, folder)
  })
}

/** Copies a folder, and waits until the copy is on the device. */
function copy(from: string, to: string): void {
  execFileSync('cp', ['-r', from, to])
  execFileSync('sync', ['-f', to])
}

/** The time that compaction takes after half of the entities were deleted, beside a copy of the files. */
export function compaction(settings: Settings): Measurement {
  const contender = (name: string, kind: Contender['kind'], isCopy: boolean): Contender => ({
    name,
    kind,
    round: () =>
      inFilledStore(settings, async (store, path, folder) => {
        if (isCopy) return await milliseconds(() => copy(path, join(folder, 'copy')))
        await store.delete(half)
        return await milliseconds(() => store.compact())
      }),
  })
  return {
    name: 'compacting after half was deleted',
    unit: 'ms',
    size: `${settings.events} events of ${payloadBytes} bytes`,
    contenders: [contender('cp', 'raw', true), contender('compact()', 'tetralog', false)],
  }
}

export function backup(settings: Settings): Measurement {
  const contender = (name: string, kind: Contender['kind'], isCopy: boolean): Contender => ({
    name,
    kind,
    round: () =>
      inFilledStore(settings, (store, path, folder) => {
        const target = join(folder, 'copy')
        return milliseconds(() => (isCopy ? copy(path, target) : store.backup(target)))
      }),
  })
  return {
    name: 'a first backup',
    unit: 'ms',
    size: `${settings.events} events of ${payloadBytes} bytes`,
    contenders: [contender('cp', 'raw', true), contender('backup()', 'tetralog', false)],
  }
}

/** Reads and appends while the store is compacted, beside the same in a store at rest. */
export function besideCompaction(settings: Settings): readonly Measurement[] {
  const measure = (name: string, unit: 'reads/s' | 'events/s', work: Work): Measurement => ({
    name: `${name} during compaction`,
    unit,
    size: `${settings.events} events of ${payloadBytes} bytes`,
    contenders: [
      { name: 'at rest', kind: 'control', round: () => beside(settings, work, false) },
      { name: 'during compaction', kind: 'tetralog', round: () => beside(settings, work, true) },
    ],
  })
  return [
    measure('streams', 'reads/s', async (store, nth) => {
      const entities = randomEntities(500, settings.events).slice(nth % 400, (nth % 400) + 100)
      for (const entity of entities) touch((await store.stream(entity).toArray()).length)
      return entities.length
    }),
    measure('appends one after another', 'events/s', async (store) => {
      const events = Array.from({ length: 500 }, (_, nth) => ({
        entity: `new:${nth % 100}`,
        fact: 'happened',
        payload: new Uint8Array(payloadBytes),
      }))
      for (const event of events) await store.append(event)
      return events.length
    }),
  ]
}

/** Does a piece of work, and gives its number of items. */
type Work = (store: Store, nth: number) => Promise<number>

/** Works for as long as a compaction takes, and gives the rate. */
function beside(settings: Settings, work: Work, compacts: boolean): Promise<number> {
  return inFilledStore(settings, async (store) => {
    await store.delete(half)
    let running = true
    const end = (): void => {
      running = false
    }
    const ended = compacts ? store.compact() : sleep(2000)
    ended.then(end, end)
    let count = 0
    const took = await milliseconds(async () => {
      for (let nth = 0; running; nth += 1) count += await work(store, nth)
    })
    await ended // so that a failed compaction fails the round
    return (count / took) * 1000
  })
}

/** Appends further entities, and deletes them one by one or lets them stay. */
async function addExtra(store: Store, deletes: boolean): Promise<void> {
  const extra = Array.from({ length: deletions }, (_, nth) => `extra:${nth}`)
  const payload = new Uint8Array(payloadBytes)
  await store.append(extra.map((entity) => ({ entity, fact: 'happened', payload })))
  if (deletes) for (const entity of extra) await store.delete(entity)
}

/**
 * Reads of a store with many deletions, beside one without. Each round fills a new store, so that chance differences
 * between two stores show in the spread, and not as a lead.
 */
export function besideDeletions(settings: Settings): readonly Measurement[] {
  const { events } = settings
  const names = randomEntities(streams, events)
  const measure = (
    name: string,
    unit: Measurement['unit'],
    read: (store: Store) => Promise<number>,
  ): Measurement => {
    const contender = (name: string, kind: Contender['kind'], deletes: boolean): Contender => ({
      name,
      kind,
      round: () =>
        inFilledStore(settings, async (store) => {
          await addExtra(store, deletes)
          // The first pass warms up, and counts the items, because a scan finds fewer after deletions.
          const count = await read(store)
          return await rate(count, async () => touch(await read(store)))
        }),
    })
    return {
      name: `${name} beside deletions`,
      unit,
      size: `${events} events of ${payloadBytes} bytes`,
      contenders: [
        contender('none', 'control', false),
        contender(`${deletions} deletions`, 'tetralog', true),
      ],
    }
  }
  return [
    measure('streams', 'reads/s', async (store) => {
      for (const name of names) touch((await store.stream(name).toArray()).length)
      return streams
    }),
    measure('latest', 'reads/s', async (store) => {
      for (let nth = 0; nth < streams * 20; nth += 1) {
        touch((await store.latest(names[nth % streams] ?? ''))?.version ?? 0)
      }
      return streams * 20
    }),
    measure('scan', 'events/s', async (store) => {
      let [sum, count] = [0, 0]
      for await (const batch of store.all<WorkloadEvent>().batches()) {
        for (const event of batch) sum += touchTwo(event)
        count += batch.length
      }
      touch(sum)
      return count
    }),
  ]
}
