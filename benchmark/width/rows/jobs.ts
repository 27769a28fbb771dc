// Consumers and workers, beside job queues. Tetralog is a worker with `distribute` on a server, and a rate includes
// adding the jobs.
import { setTimeout as sleep } from 'node:timers/promises'
import type { Store } from 'tetralog'
import { connect } from 'tetralog/client'
import { formatWhole } from '../../format.js'
import { milliseconds } from '../../measurement.js'
import { control, type Need, type Open, ours, type Round, type Row, rival, rowOf } from '../row.js'
import { concurrent, scaled } from '../scale.js'
import type { Setting } from '../setting.js'
import { itemOf } from '../shop.js'
import {
  bullQueue,
  graphileQueue,
  type Handler,
  type Queue,
  type QueueOptions,
  tetralogQueue,
} from '../stores/queues.js'
import { Countdown, medianOf, rateOf, times } from '../timing.js'

const embedded: Open<Store> = (setting) => setting.store()
const connected: Open<Store> = (setting) => setting.connected()

const consuming =
  (open: Open<Store>, distribute: boolean): Open<Queue> =>
  async (setting) =>
    tetralogQueue(setting, await open(setting), distribute)

const GRAPHILE: Need[] = ['postgres', 'graphile-worker']

/** The queues that retry a failed job at once. */
const RETRYING = [
  ours(consuming(connected, true), 'tetralog'),
  rival('BullMQ', bullQueue, 'redis', 'bullmq'),
  control('consume, connected', consuming(connected, false), 'tetralog'),
  control('consume, embedded', consuming(embedded, false)),
]
const QUEUES = [
  ...RETRYING,
  control('graphile-worker, no order', (setting) => graphileQueue(setting, false), ...GRAPHILE),
]
const IN_ORDER = rival('graphile-worker', (setting) => graphileQueue(setting, true), ...GRAPHILE)

const JOBS_PER_TURN = { least: 20, most: 50_000 }
const JOBS_PER_CALL = 500
const TURN_MS = 200

/** Each turn adds as many jobs as the previous one would have finished in its time, and waits for them. */
async function throughput(queue: Queue, options: QueueOptions, work?: Handler): Promise<Round> {
  const done = new Countdown()
  const add = await queue(options, async (...job) => {
    if (work) await work(...job)
    done.tick()
  })
  let n = 0
  let perMs = 0
  async function turn(count: number): Promise<void> {
    const handled = done.expect(count)
    const newJob = () => ({ ...itemOf(n++), at: Date.now() + 5 })
    for (let left = count; left > 0; left -= JOBS_PER_CALL)
      await add(times(Math.min(left, JOBS_PER_CALL), newJob))
    await handled
  }
  return async (ms) => {
    const [first, start] = [n, performance.now()]
    do {
      const wanted = Math.round(perMs * Math.min(ms, TURN_MS))
      const count = Math.max(JOBS_PER_TURN.least, Math.min(JOBS_PER_TURN.most, wanted))
      perMs = count / (await milliseconds(() => turn(count)))
    } while (performance.now() < start + 0.7 * ms)
    return ((n - first) / (performance.now() - start)) * 1000
  }
}

async function lateness(queue: Queue, options: QueueOptions): Promise<Round> {
  let arrival = Promise.withResolvers<number>()
  const add = await queue(options, () => arrival.resolve(performance.now()))
  let n = 0
  return medianOf(async () => {
    arrival = Promise.withResolvers()
    const start = performance.now()
    await add([{ ...itemOf(n++), at: Date.now() + 15 }])
    return (await arrival.promise) - start
  })
}

function handlerRows(keys: number): Row[] {
  const row = (name: string, options: QueueOptions, work?: Handler, sides = QUEUES) =>
    rowOf(`jobs${name}`, 'events/s', sides, (queue) => throughput(queue, options, work))
  const delay = (name: string, hasTimers: boolean) =>
    rowOf(name, 'ms', QUEUES, (queue) => lateness(queue, { keys, concurrency: 8, hasTimers }))
  const many = { keys, concurrency: 24 }
  const one = { keys: 1, concurrency: 1 }
  const storing: Handler = (_, __, storeResult) => storeResult()
  const failing: Handler = ({ n }, attempt) => {
    if (n % 10 === 0 && attempt === 1) throw new Error('Try again.')
  }
  return [
    row(`, ${formatWhole(keys)} keys, 24 at a time`, many, undefined, [...QUEUES, IN_ORDER]),
    row(' of one key', one),
    row(' that store a result, 24 at a time', many, storing),
    row(' that store a result, of one key', one, storing),
    row(' that wait 5 ms, 100 at a time', { keys, concurrency: 100 }, () => sleep(5)),
    row(', every tenth fails once', many, failing, RETRYING),
    row(' with timers, 24 at a time', { ...many, hasTimers: true }),
    delay('jobs, from the append to the handler', false),
    delay('jobs, until a timer of 15 ms fires', true),
  ]
}

/** The first process adds the jobs, and all handle them. */
function workersRow(processes: number): Row {
  const count = processes * 32
  const open: Open = async (setting) => {
    const { id } = setting
    const store = await setting.connected()
    const options = { from: 'now', distribute: true, concurrency: 4 } as const
    const worker = await store.consume(id, { fact: id }, () => sleep(20), options)
    if (setting.nth > 0) return async () => 0
    const jobs = times(count, (n) => ({ entity: `${id}:${n}`, fact: id, payload: itemOf(n) }))
    return rateOf(async () => worker.upTo(await store.append(jobs)), count)
  }
  return {
    name: `jobs that wait 20 ms, ${processes} workers with 4 at a time`,
    unit: 'events/s',
    sides: [{ ...ours(open, 'tetralog'), processes }, control('1 worker', open, 'tetralog')],
  }
}

interface Pulling {
  add(count: number): Promise<unknown>
  /** Takes up to `PULLED` jobs, acknowledges them, and returns their number. */
  take(): Promise<number>
}

const PULLED = 10

type Puller = { readonly consumers: Pick<Store['consumers'], 'receive' | 'settle'> }

async function pulling(setting: Setting, client?: Puller): Promise<Pulling> {
  const { id } = setting
  const store = await setting.connected()
  const { consumers } = client ?? store
  await store.consumers.create(id, { fact: id }, { from: 'now', order: 'none' })
  return {
    add: (count) =>
      store.append(times(count, (n) => ({ entity: `${id}:${n}`, fact: id, payload: itemOf(n) }))),
    async take() {
      const leases = await consumers.receive(id, { limit: PULLED, waitMs: 1000 })
      for (const { event } of leases) void event.payload
      await consumers.settle(id, { done: leases.map(({ lease }) => lease) })
      return leases.length
    },
  }
}

async function pullingFromRedis(setting: Setting): Promise<Pulling> {
  const { id } = setting
  const redis = setting.redis()
  await redis.xgroup('CREATE', id, 'group', '$', 'MKSTREAM')
  const commandOf = (n: number) => ['xadd', id, '*', 'payload', JSON.stringify(itemOf(n))]
  return {
    add: (count) => redis.multi(times(count, commandOf)).exec(),
    async take() {
      const words = ['GROUP', 'group', 'worker', 'COUNT', PULLED, 'STREAMS', id, '>']
      const [[, entries]] = await redis.xreadgroup(...words)
      for (const [, [, text = '']] of entries) JSON.parse(text)
      return redis.xack(id, 'group', ...entries.map(([entry]) => entry))
    },
  }
}

function pullRow(count: number): Row {
  const overHttp = (setting: Setting) => pulling(setting, connect(setting.address('tetralog')))
  return rowOf(
    `jobs, pulled ${PULLED} at a time`,
    'events/s',
    [
      ours(pulling, 'tetralog'),
      rival('Redis streams', pullingFromRedis, 'redis'),
      control('tetralog/client', overHttp, 'tetralog'),
    ],
    ({ add, take }) =>
      rateOf(async () => {
        await add(count)
        for (let left = count; left > 0;) left -= await take()
      }, count),
  )
}

const CONSUMERS = 30

/** Appends of one caller, each of which matches one of the consumers. */
function besideConsumersRow(way: string, open: Open<Store>, ...needs: Need[]): Row {
  const among =
    (count: number): Open =>
    async (setting) => {
      const store = await open(setting)
      const nameOf = (n: number) => `${setting.id}-${n % CONSUMERS}`
      for (const name of times(concurrent(count), nameOf))
        await store.consume(name, { fact: name }, () => {}, { from: 'now' })
      let n = 0
      return rateOf(() =>
        store.append({
          entity: `${setting.id}:${++n % 1000}`,
          fact: nameOf(n),
          payload: itemOf(n),
        }),
      )
    }
  return {
    name: `jobs, appends beside ${CONSUMERS} consumers, ${way}`,
    unit: 'events/s',
    sides: [ours(among(CONSUMERS), ...needs), control('no consumer', among(0), ...needs)],
  }
}

export const jobRows = (): Row[] => [
  ...handlerRows(scaled(1000)),
  workersRow(concurrent(4)),
  pullRow(scaled(200)),
  besideConsumersRow('embedded', embedded),
  besideConsumersRow('connected', connected, 'tetralog'),
]
