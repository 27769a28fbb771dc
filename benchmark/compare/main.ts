// The program behind `npm run bench compare`. It takes all measurements, one after another, and writes the results as data.
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { installedPeers } from '../contenders/install.js'
import type { Peer } from '../contenders/peer.js'
import { batchSize, fillStore } from '../contenders/subjects.js'
import { describeRun } from '../machine.js'
import { type Measurement, type Result, type Settings, take } from '../measurement.js'
import { appendBatches } from '../measurements/append-batches.js'
import { appendCallers } from '../measurements/append-callers.js'
import { appendOne } from '../measurements/append-one.js'
import { type ColdStore, coldStreams, name as nameOfCold } from '../measurements/cold-streams.js'
import { disk } from '../measurements/disk.js'
import { fillAll, openAll } from '../measurements/filled.js'
import { folds } from '../measurements/folds.js'
import { hold, name as nameOfHold } from '../measurements/hold.js'
import { manyEntities, name as nameOfManyEntities } from '../measurements/many-entities.js'
import { memory, name as nameOfMemory } from '../measurements/memory.js'
import { name as nameOfOpen, open } from '../measurements/open.js'
import {
  latest,
  latestOfMany,
  nameOfLatest,
  nameOfLatestOfMany,
  nameOfStream,
  streams,
} from '../measurements/point-reads.js'
import { name as nameOfQuery, queries } from '../measurements/query.js'
import { nameOfAll, nameOfTwo, scans } from '../measurements/scan.js'
import { inNewFolder, run } from '../options.js'
import { EventSource, type Events, entityCount } from '../workload.js'
import { type Options, readOptions, usage } from './options.js'
import {
  type Comparison,
  describePeers,
  printHeader,
  printResults,
  writeResults,
} from './results.js'

/** The measurements that need filled stores. */
const readings = [
  ...[nameOfTwo, nameOfAll, nameOfStream, nameOfLatest, nameOfQuery],
  ...[nameOfHold, nameOfOpen, nameOfMemory, nameOfCold],
]

/** Takes measurements. Those that fail are left out. */
type Take = (measurements: Iterable<Measurement | undefined>) => Promise<void>

async function compareAppends(
  settings: Settings,
  events: Events,
  peers: readonly Peer[],
  takeAll: Take,
): Promise<void> {
  await takeAll([
    appendOne(settings, events, peers),
    appendCallers(settings, events, peers),
    appendBatches(settings, events, peers, 'sync'),
    appendBatches(settings, events, [], 'interval'),
    appendBatches(settings, events, peers, 'none'),
    disk(settings, events, peers),
    folds(settings),
  ])
}

async function compareReads(
  settings: Settings,
  peers: readonly Peer[],
  options: Options,
  takeAll: Take,
): Promise<void> {
  const paths = await fillAll(settings, peers)
  {
    await using filled = await openAll(paths)
    await takeAll(scans(settings, filled))
    await takeAll([streams(filled), latest(filled), ...queries(filled)])
  }
  await takeAll([hold(settings, paths.store)])
  const tenfold = await fillTenfold(settings)
  await takeAll([open(paths, tenfold.path)])
  if (process.platform === 'linux') {
    await takeAll([memory(paths.store, tenfold.path, settings.events)])
  }
  await takeAll([coldStreams(settings, tenfold, options.deviceBytes)])
  rmSync(tenfold.path, { recursive: true })
}

/** Makes a store with ten times the events, of ten times the entities. */
async function fillTenfold({ folder, events }: Settings): Promise<ColdStore> {
  const tenfold = { path: join(folder, 'tenfold'), events: 10 * events, entities: 10 * entityCount }
  const source = new EventSource({ entities: tenfold.entities })
  await fillStore(tenfold.path, source.batches(tenfold.events, batchSize))
  return tenfold
}

async function compare(options: Options, folder: string): Promise<void> {
  const { events: count, entities, rounds } = options
  const described = describeRun(folder, options.results)
  const installed = options.hasPeers ? installedPeers() : { peers: [], missing: [] }
  let comparison: Comparison<Result> = {
    ...described,
    settings: { events: count, entities, rounds },
    ...describePeers(installed),
    results: [],
  }
  printHeader(comparison)
  const settings = { events: count, rounds, folder }
  const isAsked = (name: string) => name.includes(options.only)
  const takeAll: Take = async (measurements) => {
    for (const measurement of measurements) {
      if (measurement === undefined || !isAsked(measurement.name)) continue
      const taken = await take(measurement, rounds)
      printResults(taken)
      const results: Result[] = [...comparison.results, ...taken]
      comparison = { ...comparison, results }
      writeResults(options.results, 'compare', comparison) // an interrupted run leaves some
    }
  }
  await compareAppends(settings, new EventSource().next(count), installed.peers, takeAll)
  if (readings.some(isAsked)) {
    await compareReads(settings, installed.peers, options, takeAll)
  }
  if (isAsked(nameOfLatestOfMany)) await latestOfMany(settings, (one) => takeAll([one]))
  if (isAsked(nameOfManyEntities)) await takeAll([await manyEntities(settings, entities)])
  console.log(`\nWritten to ${join(options.results, 'compare.json')}`)
}

await run(async () => {
  const options = readOptions(process.argv.slice(2))
  if (options.help) {
    console.log(usage)
    return
  }
  await inNewFolder(options.folder, 'benchmark', (folder) => compare(options, folder))
})
