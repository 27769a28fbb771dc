// Job queues: Tetralog's consumers, BullMQ on Redis, and graphile-worker on PostgreSQL. One process adds the jobs and
// handles them. The others commit every completion or small batches of them, and Tetralog saves ten checkpoints a second.
import type { Store } from 'tetralog'
import { peer, type Setting } from '../setting.js'
import { added, type Item, itemOf } from '../shop.js'

export interface Job extends Item {
  /** When a job with a timer is due. */
  readonly at: number
}

export interface QueueOptions {
  /** The jobs of one key run in order, if the queue can do that. */
  readonly keys: number
  readonly concurrency: number
  readonly hasTimers?: boolean
}

export type Handler = (job: Job, attempt: number, storeResult: () => unknown) => unknown
export type AddJobs = (jobs: Job[]) => Promise<unknown>
/** Starts a worker. */
export type Queue = (options: QueueOptions, handle: Handler) => Promise<AddJobs>

export function tetralogQueue({ id }: Setting, store: Store, distribute: boolean): Queue {
  return async ({ keys, concurrency, hasTimers }, handle) => {
    await store.consume(
      id,
      { fact: id },
      async ({ entity, payload }, delivery) => {
        await handle(payload as Job, delivery.attempt, () => delivery.append(added(entity, 0)))
      },
      {
        from: 'now',
        concurrency,
        distribute,
        retryDelayMs: [1, 1],
        onRetry() {},
        ...(hasTimers && { due: { at: 'payload.at' } }),
      },
    )
    return (jobs) =>
      store.append(jobs.map((job) => ({ entity: `${id}:${job.n % keys}`, fact: id, payload: job })))
  }
}

/** The part of the package that is used here. */
interface BullMq {
  Queue: new (
    name: string,
    options: object,
  ) => {
    add(name: string, data: Job, options: object): Promise<unknown>
    addBulk(jobs: object[]): Promise<unknown>
    close(): Promise<void>
  }
  Worker: new (
    name: string,
    handle: (job: { data: Job; attemptsMade: number }) => Promise<void>,
    options: object,
  ) => { waitUntilReady(): Promise<unknown>; close(isForced: boolean): Promise<void> }
}

/** BullMQ keeps a key in order only with one job at a time. */
export function bullQueue(setting: Setting): Queue {
  const { Queue, Worker } = peer<BullMq>('bullmq')
  const { id, redisAddress: connection } = setting
  const results = setting.redis({ enableAutoPipelining: true })
  const storeResult = () => results.xadd(`${id}-results`, '*', 'payload', JSON.stringify(itemOf(0)))
  return async ({ concurrency, hasTimers }, handle) => {
    const queue = new Queue(id, { connection })
    const worker = new Worker(
      id,
      async ({ data, attemptsMade }) => void (await handle(data, attemptsMade + 1, storeResult)),
      { connection, concurrency },
    )
    setting.later(() => Promise.all([worker.close(true), queue.close()]))
    await worker.waitUntilReady()
    const optionsOf = ({ at }: Job) => ({
      removeOnComplete: true,
      attempts: 3,
      ...(hasTimers && { delay: Math.max(1, at - Date.now()) }),
    })
    return (jobs) =>
      jobs.length === 1 && jobs[0]
        ? queue.add('job', jobs[0], optionsOf(jobs[0]))
        : queue.addBulk(jobs.map((data) => ({ name: 'job', data, opts: optionsOf(data) })))
  }
}

/** The part of the package that is used here. */
interface GraphileWorker {
  Logger: new (factory: () => () => void) => unknown
  run(options: object): Promise<{ stop(): Promise<void> }>
}

const ADD_JOBS = `SELECT count(*) FROM graphile_worker.add_jobs(
  array(SELECT json_populate_recordset(null::graphile_worker.job_spec, $1::json)))`
/** The settings of its own performance page, which do not keep a key in order. */
const IN_BATCHES = { localQueue: { size: 500 }, completeJobBatchDelay: 0, failJobBatchDelay: 0 }

export function graphileQueue(setting: Setting, isOrdered: boolean): Queue {
  const { run, Logger } = peer<GraphileWorker>('graphile-worker')
  const pool = setting.pool()
  const storeResult = () =>
    pool.query({ name: 'result', text: 'INSERT INTO results VALUES ($1)', values: [itemOf(0)] })
  return async ({ keys, concurrency, hasTimers }, handle) => {
    await pool.query('CREATE TABLE results (payload json)')
    const pollInterval = hasTimers || isOrdered ? 10 : 2000
    const worker = { concurrentJobs: concurrency, maxPoolSize: 10, pollInterval }
    const runner = await run({
      connectionString: setting.address('postgres'),
      noHandleSignals: true,
      logger: new Logger(() => () => {}),
      taskList: { job: async (job: Job) => void (await handle(job, 1, storeResult)) },
      preset: { worker: { ...worker, ...(!isOrdered && IN_BATCHES) } },
    })
    setting.later(() => runner.stop())
    const specOf = (job: Job) => ({
      identifier: 'job',
      payload: job,
      ...(isOrdered && { queue_name: `${job.n % keys}` }),
      ...(hasTimers && { run_at: new Date(job.at) }),
    })
    return (jobs) =>
      pool.query({ name: 'add', text: ADD_JOBS, values: [JSON.stringify(jobs.map(specOf))] })
  }
}
