// The list of orders in a cluster: one table in PostgreSQL. One node fills it while the others stand by, and all read it.
import pg from 'pg'
import type { Store } from 'tetralog'
import { projectInto } from 'tetralog/sql'
import type { ShopEvent } from './events.js'
import { idOf, type OrderList } from './orders.js'

export async function openOrderTable(
  store: Store<ShopEvent>,
  connectionString: string,
  name: string,
): Promise<OrderList> {
  // Without a listener, pg ends the process when an idle connection is lost.
  const pool = new pg.Pool({ connectionString }).on('error', () => {})
  const table = pg.escapeIdentifier(name)
  const projection = await projectInto(store, pool, {
    name,
    revision: 1,
    match: { entity: { prefix: 'order:' } },
    reset: (sql) =>
      sql.query(`
        DROP TABLE IF EXISTS ${table};
        CREATE TABLE ${table} (position bigint, id text PRIMARY KEY, customer text, item text, quantity float8, address text, status text)`),
    apply: (sql, event) => {
      const id = idOf(event.entity)
      if (event.fact !== 'placed')
        return sql.query(`UPDATE ${table} SET status = $1 WHERE id = $2`, [event.fact, id])
      const { customer, item, quantity } = event.payload
      const address = event.erased ? null : event.payload.address
      const row = [event.position, id, customer, item, quantity, address]
      return sql.query(`INSERT INTO ${table} VALUES ($1, $2, $3, $4, $5, $6, 'placed')`, row)
    },
    // After an erasure, each of the customer's orders is removed, and applied again without its address.
    remove: (sql, entity) => sql.query(`DELETE FROM ${table} WHERE id = $1`, [idOf(entity)]),
  })

  return {
    async read() {
      await projection.upTo({ signal: AbortSignal.timeout(30_000) })
      const columns = 'id, customer, item, quantity, address, status'
      return (await pool.query(`SELECT ${columns} FROM ${table} ORDER BY position`)).rows
    },
    async close() {
      await projection.close()
      await pool.end()
    },
  }
}
