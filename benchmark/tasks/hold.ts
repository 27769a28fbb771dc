// The longest time that one kind of work holds the JavaScript thread. Each kind runs in a process of its own with few
// objects, so that the benchmark's own garbage does not count, and some times before, so that compiling does not count
// either. Controls show how long V8 holds the thread without a store.
import { setImmediate } from 'node:timers/promises'
import { Store } from 'tetralog'
import { GroupCommit } from '../contenders/group-commit.js'
import { appendAhead, batchSize } from '../contenders/subjects.js'
import { callAll, shares } from '../measurements/append-callers.js'
import { readStreams } from '../measurements/point-reads.js'
import { touchTwo } from '../measurements/scan.js'
import { touch } from '../measurements/sink.js'
import {
  EventSource,
  type Events,
  groupsOf,
  payloadBytes,
  randomEntities,
  type WorkloadEvent,
} from '../workload.js'
import { type Hold, longestHold } from './longest-hold.js'

const idleMs = 500
const largeBytes = 7 << 20
const eventsOfRun = largeBytes / payloadBytes
const streamsRead = 1000
const objectsAtOnce = 512
const warmUps = 3
/** Number of times that batches are appended. A single time takes 40 ms, too short to meet a garbage collection. */
const repeats = 8

type Work = () => Promise<unknown>
/** Prepares the work, so that only the store's part is measured. */
type Prepare = (store: Store, events: Events) => Work | Promise<Work>

export const appendingNothing: Readonly<Record<string, Prepare>> = {
  nothing: () => () => new Promise((resolve) => setTimeout(resolve, idleMs)),
  'no store: promises of 64 callers': (_store, events) => {
    const work = shares(events)
    const group = new GroupCommit({ append: () => {} })
    return () => callAll(work, (event) => group.append(event))
  },
}

export const appending: Readonly<Record<string, Prepare>> = {
  'appends of 64 callers': (store, events) => {
    const work = shares(events)
    return () => callAll(work, (event) => store.append<WorkloadEvent>(event))
  },
  'batches of 1000, 4 in flight': (store, events) => {
    const batches = repeatedBatches(events)
    return () => appendAhead(store, batches)
  },
  'batches and sync()': (store, events) => {
    const batches = repeatedBatches(events)
    return async () => {
      for (const batch of batches) {
        await Promise.all([store.append<WorkloadEvent>(batch), store.sync()])
      }
    }
  },
  'one batch of 7 MiB': (store, events) => () => store.append<WorkloadEvent>(events),
  'one payload of 7 MiB': (store) => {
    const event = { entity: 'large', fact: 'large', payload: new Uint8Array(largeBytes) }
    return () => store.append<WorkloadEvent>(event)
  },
}

export const readingNothing: Readonly<Record<string, Prepare>> = {
  'no store: as many objects as in a scan': async (store) => {
    const count = await store.all().count()
    return () => makeObjects(count)
  },
}

export const reading: Readonly<Record<string, Prepare>> = {
  'scan in batches': (store) => async () => {
    for await (const batch of store.all<WorkloadEvent>().batches()) {
      for (const event of batch) touch(touchTwo(event))
    }
  },
  streams: (store) => {
    const entities = randomEntities(streamsRead, Infinity)
    return () => readStreams(store, entities)
  },
}

/** Lets the events expect any version, so that they can be appended again and again. */
function repeatedBatches(events: Events): Events[] {
  const batches = groupsOf(
    events.map((event) => ({ ...event, expect: 'any' as const })),
    batchSize,
  )
  return Array.from({ length: repeats }, () => batches).flat()
}

async function makeObjects(count: number): Promise<void> {
  for (let position = 0; position < count;) {
    const bytes = new Uint8Array(objectsAtOnce * payloadBytes)
    const events = Array.from({ length: objectsAtOnce }, (_, index) => {
      const at = index * payloadBytes
      return { position: position + index, payload: bytes.subarray(at, at + payloadBytes) }
    })
    for (const event of events) touch(event.position + event.payload.length)
    position += events.length
    await setImmediate()
  }
}

export interface HoldTask {
  /** The folder of an empty store to append to, or of a filled one to read. */
  readonly path: string
  readonly work: string
}

/** Measures how long a kind of work holds the thread. */
export async function longestHoldOf({ path, work }: HoldTask): Promise<Hold> {
  const kinds = { ...appendingNothing, ...appending, ...readingNothing, ...reading }
  const prepare = kinds[work]
  if (prepare === undefined) throw new Error(`There is no work "${work}".`)
  await using store = await Store.open(path)
  const source = new EventSource()
  const prepared: Work[] = []
  while (prepared.length < warmUps) prepared.push(await prepare(store, source.next(eventsOfRun)))
  const last = await prepare(store, source.next(eventsOfRun))
  // Collects garbage here, so that none of it is collected during the work. V8 discards compiled code with it.
  globalThis.gc?.()
  // Measured too, because the code that measures has to be compiled as well.
  for (const warmUp of prepared) await longestHold(warmUp)
  return await longestHold(last)
}
