// Reads of a node, beside those of a store without a journal that has the same events.
import { join } from 'node:path'
import { Store } from 'tetralog'
import { postgresJournal } from 'tetralog/postgres'
import type { Postgres } from '../../__test__/helpers/journal-servers.js'
import { appendAhead, batchSize, fillStore } from '../contenders/subjects.js'
import { type Contender, type Measurement, rate, type Settings } from '../measurement.js'
import { nameOfLatest, nameOfStream, readLatest, readStreams } from '../measurements/point-reads.js'
import { inBatches, nameOfTwo, touchTwo } from '../measurements/scan.js'
import type { Measure } from '../program.js'
import { EventSource, randomEntities } from '../workload.js'

/** The sizes, in times the number of events in the settings. */
const times = { stored: 5, latest: 1, streams: 0.1 }
/** One scan is too short to tell a difference of some percent. */
const scans = 4

export async function reading(
  settings: Settings,
  { connectionString }: Postgres,
  measure: Measure,
) {
  const { folder } = settings
  const events = settings.events * times.stored
  const batches = () => new EventSource().batches(events, batchSize)
  const openNode = (name: string) =>
    Store.open(join(folder, name), {
      reads: 'local',
      journal: postgresJournal({ connectionString, name: 'reads' }),
    })
  await fillStore(join(folder, 'plain'), batches())
  {
    await using writer = await openNode('writer')
    await appendAhead(writer, batches())
    await using follower = await openNode('follower')
    await follower.sync()
  }
  await using plain = await Store.open(join(folder, 'plain'))
  await using node = await openNode('follower')

  const beside = (
    about: Omit<Measurement, 'contenders'>,
    round: (store: Store) => Promise<number>,
  ) => {
    const contenders: Contender[] = [
      { name: "a node with reads: 'local'", kind: 'tetralog', round: () => round(node) },
      { name: 'no journal', kind: 'control', round: () => round(plain) },
    ]
    return measure({ ...about, contenders, isWarmedUp: true, rounds: 2 * settings.rounds - 1 })
  }
  for (const [name, share, read] of [
    [nameOfLatest, times.latest, readLatest],
    [nameOfStream, times.streams, readStreams],
  ] as const) {
    const entities = randomEntities(Math.ceil(settings.events * share), events)
    await beside({ name, unit: 'reads/s', size: `${entities.length} reads` }, (store) =>
      rate(entities.length, async () => void (await read(store, entities))),
    )
  }
  await beside(
    { name: nameOfTwo, unit: 'events/s', size: `${scans} × ${events} events` },
    (store) =>
      rate(scans * events, async () => {
        for (let scan = 0; scan < scans; scan++) await inBatches(store, events, touchTwo).round()
      }),
  )
}
