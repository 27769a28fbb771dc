// The program behind `npm run bench workers`. It measures processes that share a consumer, beside a job queue in PostgreSQL.
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { Store } from 'tetralog'
import { startPostgres } from '../../__test__/helpers/journal-servers.js'
import { installedPackage } from '../contenders/install.js'
import { Member, Server } from '../link/processes.js'
import { type Contender, rate, type Settings } from '../measurement.js'
import { type Measure, runProgram } from '../program.js'
import type { Orders } from './member.js'

const usual = { events: 40_000, rounds: 5, smoke: 400 }
const WAIT_MS = 20
const CONCURRENCY = 24

type Worker = Member<Orders>

/** Starts workers, and measures from the commit of the jobs until the last one is handled. */
async function round(
  workers: readonly Worker[],
  count: number,
  start: (worker: Worker) => Promise<unknown>,
  enqueue: () => Promise<unknown>,
): Promise<number> {
  for (const worker of workers) await start(worker)
  await enqueue()
  const handled = async () =>
    (await Promise.all(workers.map((worker) => worker.order('handled')))).reduce((a, b) => a + b)
  const result = await rate(count, async () => {
    while ((await handled()) < count) await sleep(10)
  })
  await Promise.all(workers.map((worker) => worker.order('stop')))
  return result
}

async function work({ events, folder }: Settings, measure: Measure, workers: readonly Worker[]) {
  await using server = new Server(join(folder, 'store'))
  const url = await server.url
  await using store = await Store.connect(url)
  const ours = (size: number, count: number, concurrency: number, waitMs: number): Contender => {
    const jobs = Array.from({ length: count }, (_, n) => ({
      entity: `order:${n % 10_000}`,
      fact: 'job',
      payload: { n },
    }))
    const start = (worker: Worker) => worker.order('tetralog', url, concurrency, waitMs)
    return {
      name: size === 1 ? '1 worker' : `${size} workers`,
      kind: 'tetralog',
      round: () => round(workers.slice(0, size), count, start, () => store.append(jobs)),
    }
  }
  for (const concurrency of [1, 4]) {
    const few = Math.ceil(events / 125) * concurrency
    await measure({
      name: `handlers that wait ${WAIT_MS} ms, ${concurrency} per worker`,
      ...{ unit: 'events/s', size: `${few} events` },
      contenders: [1, 4].map((size) => ours(size, few, concurrency, WAIT_MS)),
    })
  }

  // A smoke run installs nothing.
  if (events <= usual.smoke) return
  installedPackage('graphile-worker')
  const quarter = Math.ceil(events / 4)
  const postgres = await startPostgres()
  const enqueue = (count: number) => async () => {
    await postgres.query('vacuum full graphile_worker._private_jobs')
    await postgres.query(`select count(*) from graphile_worker.add_jobs(array(
      select ('job', json_build_object('n', n), null, null, null, null, null, null)::graphile_worker.job_spec
      from generate_series(1, ${count}) n)); analyze graphile_worker._private_jobs`)
  }
  const peer = (name: string, count: number, isBatched: boolean): Contender => {
    const start = (worker: Worker) =>
      worker.order('graphile', postgres.connectionString, CONCURRENCY, isBatched)
    return { name, kind: 'peer', round: () => round(workers, count, start, enqueue(count)) }
  }
  try {
    await measure({
      name: `empty handlers, ${CONCURRENCY} events per worker at a time`,
      ...{ unit: 'events/s', size: `${quarter} events` },
      contenders: [ours(4, quarter, CONCURRENCY, 0), peer('graphile-worker', quarter, false)],
    })
    await measure({
      name: 'empty handlers, 500 events per worker at a time',
      ...{ unit: 'events/s', size: `${events} events` },
      contenders: [ours(4, events, 500, 0), peer('graphile-worker', events, true)],
    })
  } finally {
    await postgres.stop()
  }
}

await runProgram({
  name: 'workers',
  events: 'events of a round with empty handlers, at most 65536',
  usual,
  async work(settings, measure) {
    const workers = Array.from({ length: 4 }, () => new Member<Orders>('workers/member.js'))
    await work(settings, measure, workers).finally(() =>
      Promise.all(workers.map((worker) => worker.kill())),
    )
  },
})
