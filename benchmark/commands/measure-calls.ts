// Single reads and appends of one client that waits for each answer.
import type { Unit } from '../measurement.js'
import { touch } from '../measurements/sink.js'
import { randomNumbers } from '../workload.js'
import { replay } from './domain.js'
import { subjects } from './names.js'
import { type OrderEvent, orders } from './orders.js'
import { type Caller, timed } from './rounds.js'
import { rowsOfNewOrder, shopperRows } from './shoppers.js'
import { connectedRivals, sidesFor } from './sides.js'
import type { RemoteStreams } from './stores.js'
import type { Suite } from './suite.js'
import { plainTetralog } from './tetralog.js'

const streamLength = 20

type RemoteOrderStore = RemoteStreams<OrderEvent>
type Read = (store: RemoteOrderStore, entity: string) => Promise<void>

const readLatest: Read = async (store, entity) => {
  const event = await store.latest(entity)
  if (event?.fact !== 'shipped') throw new Error(`The last event of ${entity} is missing.`)
  touch(event.payload.parcels)
}

const readStream: Read = async (store, entity) => {
  const events = await store.stream(entity)
  if (events.length !== streamLength) throw new Error(`Events of ${entity} are missing.`)
  touch(replay(orders, events).items.length)
}

function readerOf(store: RemoteOrderStore, read: Read, entities: readonly string[]): Caller {
  const random = randomNumbers(7)
  return async () => {
    await read(store, entities[random(entities.length)] ?? '')
    return 0
  }
}

function writerOf(store: RemoteOrderStore): Caller {
  const rows = shopperRows()
  return async () => {
    await store.append(rows.next().value)
    return 1
  }
}

type CallerOf = (store: RemoteOrderStore, entities: readonly string[]) => Caller

const calls: [string, Unit, CallerOf][] = [
  ['latest', 'reads/s', (store, all) => readerOf(store, readLatest, all)],
  [`stream of ${streamLength}`, 'reads/s', (store, all) => readerOf(store, readStream, all)],
  ['append', 'events/s', writerOf],
]

const nameOf = (call: string) => `${subjects.loneCalls}, ${call}`

export async function measureLoneCalls(suite: Suite) {
  const chosen = calls.filter(([call]) => suite.isSelected(nameOf(call)))
  if (chosen.length === 0) return
  await using cleanup = new AsyncDisposableStack()
  const sides = [
    await plainTetralog(orders, suite.folder, 'connected', cleanup),
    ...sidesFor(1, await connectedRivals<OrderEvent>(suite, cleanup)),
  ]
  const length = Math.ceil(suite.events / streamLength)
  // Sorting by version spreads each order over the whole log.
  const rows = Array.from({ length }, () => rowsOfNewOrder(streamLength))
    .flat()
    .sort((a, b) => a.version - b.version)
  for (const { store } of sides) await store.fill(rows)
  const entities = rows.slice(0, length).map(({ entity }) => entity)

  const warmUpShare = 1 / chosen.length
  for (const [call, unit, callerOf] of chosen) {
    const entrants = sides.map((side) => ({ ...side, callers: [callerOf(side.store, entities)] }))
    await suite.measure(timed(suite, nameOf(call), entrants, { unit, warmUpShare }))
  }
}
