// A server in a process of its own, and its clients in this one, beside the embedded store.
import { join } from 'node:path'
import { Store } from 'tetralog'
import { batchSize, fillStore } from '../contenders/subjects.js'
import { type Contender, type Kind, rate, type Settings } from '../measurement.js'
import { callAll, callers, shares } from '../measurements/append-callers.js'
import { appendCalls } from '../measurements/eventfold.js'
import { readLatest, readStreams } from '../measurements/point-reads.js'
import { inBatches, touchTwo } from '../measurements/scan.js'
import type { Measure } from '../program.js'
import { EventSource, randomEntities, type WorkloadEvent } from '../workload.js'
import { Member, Server } from './processes.js'

const nameOfCallers = `append, ${callers} callers on one connection`
const nameOfScan = 'scan, position and payload'
const nameOfGrpc = `EventfoldDB's Append, ${callers} callers`
const wayOfCommand = 'tetralog serve'

/** The events of a scan, and the calls of gRPC, in times the events of a round of appends. */
const times = { scan: 10, grpc: 0.2 }

type Round = (store: Store) => Contender['round']
type Read = (store: Store, entities: readonly string[]) => Promise<unknown>

/** Does the work with three stores that `prepare` has made alike. */
async function inThreeWays(
  { folder }: Settings,
  name: string,
  prepare: (path: string) => Promise<void>,
  work: (contendersOf: (round: Round) => Contender[]) => Promise<unknown>,
): Promise<void> {
  const prepared = async (way: string) => {
    const path = join(folder, `${name}-${way}`)
    await prepare(path)
    return path
  }
  await using embedded = await Store.open(await prepared('embedded'))
  await using server = new Server(await prepared('command'))
  await using ofCommand = await Store.connect(await server.url)
  await using program = new Member()
  await using ofProgram = await Store.connect(
    await program.order('serve', await prepared('program')),
  )
  const ways: [string, Kind, Store][] = [
    ['embedded', 'control', embedded],
    [wayOfCommand, 'tetralog', ofCommand],
    ['store.serve()', 'tetralog', ofProgram],
  ]
  await work((round) => ways.map(([name, kind, store]) => ({ name, kind, round: round(store) })))
}

export function remoteAppends(settings: Settings, measure: Measure): Promise<void> {
  const { events } = settings
  const round: Round = (store) => {
    const source = new EventSource()
    return () => {
      const work = shares(source.next(events))
      return rate(events, () => callAll(work, (event) => store.append<WorkloadEvent>(event)))
    }
  }
  const about = { name: nameOfCallers, unit: 'events/s', size: `${events} events` } as const
  return inThreeWays(
    settings,
    'appends',
    async () => {},
    (contendersOf) => measure({ ...about, contenders: contendersOf(round) }),
  )
}

export function remoteReads(settings: Settings, measure: Measure): Promise<void> {
  const events = settings.events * times.scan
  const scan: Round = (store) => inBatches(store, events, touchTwo).round
  const about = { unit: 'events/s', size: `${events} events`, keepsGarbage: true } as const

  /** Each caller reads its share of some random entities, one after another. */
  const points = (name: string, read: Read, count: number, share: number) => {
    const entities = randomEntities(Math.ceil(settings.events * share), events)
    const work = Array.from({ length: count }, (_, caller) =>
      entities.filter((_, nth) => nth % count === caller),
    )
    const round: Round = (store) => () =>
      rate(entities.length, async () => {
        await Promise.all(work.map((own) => read(store, own)))
      })
    return { name, unit: 'reads/s', size: `${entities.length} reads`, round } as const
  }
  const all = [
    { name: nameOfScan, ...about, round: scan },
    points('latest of a random entity, 1 caller', readLatest, 1, 0.05),
    points(`latest of a random entity, ${callers} callers`, readLatest, callers, 0.5),
    points(`stream of a random entity, ${callers} callers`, readStreams, callers, 0.1),
  ]
  return inThreeWays(
    settings,
    'reads',
    (path) => fillStore(path, new EventSource().batches(events, batchSize)),
    async (contendersOf) => {
      for (const { round, ...one } of all)
        await measure({ ...one, isWarmedUp: true, contenders: contendersOf(round) })
    },
  )
}

export async function grpcAppends({ events, folder }: Settings, measure: Measure): Promise<void> {
  const calls = Math.ceil(events * times.grpc)
  await using server = new Server(join(folder, 'grpc'))
  const url = await server.url
  await measure({
    name: nameOfGrpc,
    unit: 'events/s',
    size: `${calls} calls of one event`,
    contenders: [{ name: wayOfCommand, kind: 'tetralog', round: () => appendCalls(url, calls) }],
  })
}
