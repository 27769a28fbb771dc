// Tetralog and graphile-worker as queues of delayed jobs.
import pg from 'pg'
import type { Consumer, Store } from 'tetralog'
import { installedPackage } from '../contenders/install.js'
import { entityCount } from '../workload.js'

/** `at` is the due time, in milliseconds since 1970. */
export type Job = { readonly n: number; readonly at: number }
export type Handler = (job: Job) => void

export interface Queue {
  /** Starts what has to run while jobs are scheduled, if anything. */
  prepare(handler: Handler): Promise<void>
  /** Resolves when the jobs are durable. */
  add(jobs: readonly Job[]): Promise<unknown>
  /** Resolves when the added jobs can be found by their due times. */
  indexed(): Promise<void>
  /** Starts the worker. */
  start(handler: Handler): Promise<void>
  /** Resolves when all that are due have been completed. Call it after the last handler has run. */
  completed(): Promise<void>
  stop(): Promise<void>
  /** The number of jobs that wait. */
  count(): Promise<number>
  /** Stops, drops the jobs that wait, and begins a new queue. */
  clear(): Promise<void>
}

/** The settings with which graphile-worker's documentation measures its best rates. */
const CONCURRENCY = 24
const PREFETCH = 500
const FASTEST = {
  concurrentJobs: CONCURRENCY,
  maxPoolSize: CONCURRENCY + 1,
  localQueue: { size: PREFETCH },
  completeJobBatchDelay: 0,
  failJobBatchDelay: 0,
}

/** With `distribute`, the server keeps the timers, and the worker leases as many as graphile-worker fetches. */
export function tetralogQueue(store: Store, distribute: boolean): Queue {
  let consumer: Consumer | undefined
  let from = 0
  const start = async (handler: Handler) => {
    consumer = await store.consume(
      'jobs',
      { fact: 'job' },
      ({ payload }) => handler(payload as Job),
      {
        from,
        due: { at: 'payload.at' },
        distribute,
        concurrency: distribute ? PREFETCH : CONCURRENCY,
      },
    )
  }
  const stop = async () => void (await consumer?.close())
  const upToHead = async () => void (await consumer?.upTo())
  return {
    prepare: start,
    add: (jobs) =>
      store.append(
        jobs.map((payload) => ({
          entity: `order:${payload.n % entityCount}`,
          fact: 'job',
          payload,
        })),
      ),
    indexed: upToHead,
    start,
    // Closing saves the checkpoint.
    completed: () => upToHead().then(stop),
    stop,
    count: async () => (await store.consumers.get('jobs'))?.scheduled ?? 0,
    async clear() {
      await stop()
      consumer = undefined
      await store.consumers.delete('jobs')
      from = await store.query().count()
    },
  }
}

interface Graphile {
  run(options: object): Promise<{ stop(): Promise<void> }>
  runMigrations(options: object): Promise<void>
  readonly Logger: new (factory: () => () => void) => object
}

export interface GraphileSetup {
  /** Connections that add jobs. The worker has its own. */
  readonly poolSize: number
  readonly pollInterval: number
}

// Unlike `addJob()` and `addJobs()`, these are prepared, and do not send the new rows back.
const ADD_JOB = {
  name: 'add_job',
  text: `SELECT 1 FROM graphile_worker.add_job('job', $1::json, run_at => $2::timestamptz)`,
}
const ADD_JOBS = {
  name: 'add_jobs',
  text: `SELECT count(*) FROM graphile_worker.add_jobs(array(
    SELECT json_populate_recordset(null::graphile_worker.job_spec, $1::json)))`,
}
const JOBS = 'graphile_worker._private_jobs'

export async function graphileQueue(
  connectionString: string,
  { poolSize, pollInterval }: GraphileSetup,
): Promise<Queue> {
  const { run, runMigrations, Logger } = installedPackage('graphile-worker') as Graphile
  const common = { connectionString, logger: new Logger(() => () => {}) }
  await runMigrations(common)
  const pool = new pg.Pool({ connectionString, max: poolSize, idleTimeoutMillis: 0 })
  await Promise.all(Array.from({ length: poolSize }, () => pool.query('SELECT 1')))
  let runner: { stop(): Promise<void> } | undefined
  const stop = async () => {
    await runner?.stop()
    runner = undefined
  }
  return {
    async prepare() {},
    add(jobs) {
      const specs = jobs.map((payload) => ({
        identifier: 'job',
        payload,
        run_at: new Date(payload.at).toISOString(),
      }))
      const [first] = specs
      return first !== undefined && specs.length === 1
        ? pool.query({ ...ADD_JOB, values: [first.payload, first.run_at] })
        : pool.query({ ...ADD_JOBS, values: [JSON.stringify(specs)] })
    },
    async indexed() {},
    async start(job) {
      runner = await run({
        ...common,
        noHandleSignals: true,
        taskList: { job },
        preset: { worker: { ...FASTEST, pollInterval } },
      })
    },
    async completed() {
      while ((await pool.query(`SELECT 1 FROM ${JOBS} LIMIT 1`)).rowCount !== 0);
    },
    stop,
    async count() {
      // Without statistics of the new rows, the worker's queries would get bad plans.
      await pool.query(`VACUUM ANALYZE ${JOBS}`)
      return Number((await pool.query(`SELECT count(*) FROM ${JOBS}`)).rows[0].count)
    },
    async clear() {
      await stop()
      await pool.query(`TRUNCATE ${JOBS}`)
    },
  }
}
