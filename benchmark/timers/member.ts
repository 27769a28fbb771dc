// A process that schedules jobs and handles them, as the benchmark orders it to.
import { setTimeout as sleep } from 'node:timers/promises'
import { Store } from 'tetralog'
import { postgresJournal } from 'tetralog/postgres'
import { obey } from '../link/processes.js'
import { rate } from '../measurement.js'
import { type GraphileSetup, graphileQueue, type Job, type Queue, tetralogQueue } from './queues.js'

/** The jobs of one call, and the calls that are in flight. */
export interface Load {
  readonly batch: number
  readonly callers: number
}

const DAY = 86_400_000
const BATCHES: Load = { batch: 1000, callers: 4 }

let queue: Queue

/** Adds jobs that are due at random times within a span. The times are the same in every round. */
async function add(count: number, { batch, callers }: Load, earliest: number, spanMs: number) {
  let [n, seed] = [0, 1]
  const next = (): Job => {
    seed = (seed * 48_271) % 2_147_483_647
    return { n: n++, at: Math.floor(earliest + (seed / 2_147_483_647) * spanMs) }
  }
  const caller = async () => {
    while (n < count) await queue.add(Array.from({ length: Math.min(batch, count - n) }, next))
  }
  await Promise.all(Array.from({ length: callers }, caller))
  await queue.indexed()
}

async function expectWaiting(count: number): Promise<void> {
  const waiting = await queue.count()
  if (waiting !== count) throw new Error(`${waiting} jobs wait, instead of ${count}.`)
}

/** Records how late each job is handled. `all` resolves after the last one. */
function recorder(count: number) {
  const lateMs = new Map<number, number>()
  const { promise: all, resolve: finish } = Promise.withResolvers<void>()
  const handler = ({ n, at }: Job): void => {
    const late = Date.now() - at
    // An error in a handler would only be retried.
    if (late < 0 || lateMs.has(n)) {
      console.error(`Job ${n} was delivered ${late < 0 ? 'early' : 'twice'}.`)
      process.exit(1)
    }
    if (lateMs.set(n, late).size === count) finish()
  }
  return { lateMs, all, handler }
}

const orders = {
  async open(path: string, journal?: { readonly connectionString: string; readonly name: string }) {
    const store = await Store.open(path, journal && { journal: postgresJournal(journal) })
    queue = tetralogQueue(store, false)
  },
  async connect(url: string, token: string) {
    queue = tetralogQueue(await Store.connect(url, { token }), true)
  },
  async graphile(connectionString: string, setup: GraphileSetup) {
    queue = await graphileQueue(connectionString, setup)
  },
  clear: () => queue.clear(),

  /** Returns the jobs scheduled per second. */
  async schedule(count: number, load: Load = BATCHES): Promise<number> {
    await queue.prepare(() => {})
    const result = await rate(count, () => add(count, load, Date.now() + DAY, 30 * DAY))
    await expectWaiting(count)
    return result
  },

  /** Appends the same events without a consumer. */
  appendOnly: (count: number) => rate(count, () => add(count, BATCHES, Date.now() + DAY, 30 * DAY)),

  /** Returns the jobs delivered per second, all of which became due while no worker ran. */
  async deliverBacklog(count: number, leadMs: number): Promise<number> {
    const { all, handler } = recorder(count)
    const [earliest, spanMs] = [Date.now() + leadMs, leadMs / 4]
    await queue.prepare(() => {})
    await add(count, BATCHES, earliest, spanMs)
    await queue.stop()
    if (Date.now() >= earliest) {
      await queue.clear()
      return orders.deliverBacklog(count, 2 * leadMs)
    }
    await expectWaiting(count)
    await sleep(Math.max(0, earliest + spanMs - Date.now()))
    return rate(count, async () => {
      await queue.start(handler)
      await all
      await queue.completed()
    })
  },

  /** Returns the milliseconds from each due time to its handler, in ascending order. */
  async lateness(count: number, spanMs: number): Promise<number[]> {
    const { lateMs, all, handler } = recorder(count)
    await queue.start(handler)
    await add(count, BATCHES, Date.now() + spanMs / 8, spanMs)
    await all
    return [...lateMs.values()].sort((a, b) => a - b)
  },
}

export type Orders = typeof orders

obey(orders)
