// The disk space of a store before and after a deletion and a compaction.
import { randomUUID } from 'node:crypto'
import { type Match, type NewEvent, Store } from 'tetralog'
import { batchSize, fillStore, inFreshFolder } from '../contenders/subjects.js'
import { formatWhole } from '../format.js'
import type { Contender, Measurement, Settings } from '../measurement.js'
import { clockOf, EventSource, type SourceOptions } from '../workload.js'
import { allocatedBytes } from './disk.js'
import { half, payloadBytes } from './keep.js'

type Batches = Iterable<readonly NewEvent[]>

const smallPayloadBytes = 16

/** Large events free nearly all of their space. For small ones, the purge stubs matter. */
export function freedSpace(settings: Settings): Measurement[] {
  const { events } = settings
  const batches = (options: SourceOptions) => new EventSource(options).batches(events, batchSize)
  const oldest = { clock: { before: clockOf(Math.floor(events * 0.9)) } }
  const small = [100, 10_000].flatMap((entities) => {
    const name = `the oldest 90 %, ${smallPayloadBytes} bytes, ${formatWhole(entities)} entities`
    const plain = () => batches({ payloadBytes: smallPayloadBytes, entities })
    return [
      spaceAfter(settings, name, plain, oldest),
      spaceAfter(settings, `${name}, with ids`, () => withIds(plain()), oldest),
    ]
  })
  return [
    spaceAfter(settings, 'half of the entities', () => batches({ payloadBytes }), half),
    ...small,
  ]
}

function* withIds(batches: Batches): Batches {
  for (const batch of batches) yield batch.map((event) => ({ ...event, id: randomUUID() }))
}

/** Both sizes are divided by the number of events that were appended, so that their ratio is that of the stores. */
function spaceAfter(
  settings: Settings,
  name: string,
  batches: () => Batches,
  deleted: Match,
): Measurement {
  const contender = (name: string, kind: Contender['kind'], compacts: boolean): Contender => ({
    name,
    kind,
    round: () =>
      inFreshFolder(settings, async (path) => {
        await fillStore(path, batches())
        if (compacts) {
          await using store = await Store.open(path)
          await store.delete(deleted)
          await store.compact()
        }
        return allocatedBytes(path) / settings.events
      }),
  })
  return {
    name: `disk after deleting ${name}`,
    unit: 'bytes/event',
    size: `${settings.events} events`,
    rounds: 1,
    contenders: [contender('before', 'control', false), contender('compacted', 'tetralog', true)],
  }
}
