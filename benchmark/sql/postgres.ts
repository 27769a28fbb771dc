// Fills the table in PostgreSQL: with projectInto(), and with a bare loop.
import type pg from 'pg'
import type { Store } from 'tetralog'
import { projectInto, type SqlProjection } from 'tetralog/sql'
import {
  COMMIT_SIZE,
  type ItemAdded,
  REMOVE,
  RESET,
  UPSERT,
  upsertValues,
  type Workload,
} from './orders.js'

export function projectIntoPostgres(
  store: Store<ItemAdded>,
  pool: pg.Pool,
  name: string,
  revision: number,
): Promise<SqlProjection> {
  return projectInto(store, pool, {
    name,
    revision,
    match: { fact: 'itemAdded' },
    reset: (sql) => sql.query(RESET),
    apply: (sql, { entity, payload }) => sql.query(UPSERT, upsertValues(entity, payload)),
    remove: (sql, entity) => sql.query(REMOVE, [entity]),
  })
}

export async function loopInPostgres(pool: pg.Pool, workload: Workload): Promise<void> {
  const sql = await pool.connect()
  try {
    await sql.query(RESET)
    for (const batch of workload.batches(COMMIT_SIZE)) {
      await sql.query('BEGIN')
      for (const { entity, payload } of batch)
        await sql.query(UPSERT, upsertValues(entity, payload))
      await sql.query('COMMIT')
    }
  } finally {
    sql.release()
  }
}
