// One of two processes that share a store and start the same projection. It appends, and waits for its own events.
import pg from 'pg'
import { Store } from 'tetralog'
import type { SqlProjection } from 'tetralog/sql'
import { obey } from '../link/processes.js'
import { median, milliseconds } from '../measurement.js'
import { type ItemAdded, Workload } from './orders.js'
import { projectIntoPostgres } from './postgres.js'

let store: Store<ItemAdded>
let pool: pg.Pool
let projection: SqlProjection

async function countItems(): Promise<number> {
  const { rows } = await pool.query('SELECT coalesce(sum(items), 0)::int AS items FROM orders')
  return rows[0].items
}

const orders = {
  async start(path: string, connectionString: string): Promise<void> {
    store = await Store.open<ItemAdded>(path, { shared: true })
    pool = new pg.Pool({ connectionString })
    projection = await projectIntoPostgres(store, pool, 'own-writes', 1)
  },

  /** Returns the median of the milliseconds from calling `append()` until `upTo()` has resolved. */
  async readOwnWrites(count: number, isActive: boolean): Promise<number> {
    const workload = new Workload(count)
    const before = await countItems()
    const times: number[] = []
    for (let nth = 0; nth < count; nth++) {
      const event = workload.event(nth)
      times.push(
        await milliseconds(async () => projection.upTo((await store.append(event)).position)),
      )
      if ((await countItems()) !== before + nth + 1)
        throw new Error('upTo() has resolved, but the table does not have every event once.')
    }
    if (projection.active !== isActive) throw new Error('The processes have swapped their roles.')
    return median(times)
  },
}

export type Orders = typeof orders

obey(orders)
