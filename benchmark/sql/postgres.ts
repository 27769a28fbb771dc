// Fills the table in PostgreSQL: with projectInto(), and with a bare loop.
import type pg from 'pg'
import type { Store } from 'tetralog'
import { projectInto, type SqlProjection } from 'tetralog/sql'
import {
  COMMIT_SIZE,
  type ItemAdded,
  type OrderEvent,
  REMOVE,
  RESET,
  UPSERT,
  UPSERT_ALL,
  upsertAllValues,
  upsertValues,
  type Workload,
} from './orders.js'

/** What one statement writes. */
export type Statements = 'event' | 'batch'

const apply = (sql: pg.PoolClient, { entity, payload }: OrderEvent) =>
  sql.query(UPSERT, upsertValues(entity, payload))

const applyBatch = (sql: pg.PoolClient, events: readonly OrderEvent[]) =>
  sql.query(UPSERT_ALL, upsertAllValues(events))

export function projectIntoPostgres(
  store: Store<ItemAdded>,
  pool: pg.Pool,
  name: string,
  revision: number,
  statements: Statements = 'event',
): Promise<SqlProjection> {
  return projectInto(store, pool, {
    name,
    revision,
    match: { fact: 'itemAdded' },
    reset: (sql) => sql.query(RESET),
    ...(statements === 'batch' ? { applyBatch } : { apply }),
    remove: (sql, entity) => sql.query(REMOVE, [entity]),
  })
}

export async function loopInPostgres(
  pool: pg.Pool,
  workload: Workload,
  statements: Statements,
): Promise<void> {
  const sql = await pool.connect()
  try {
    await sql.query(RESET)
    for (const batch of workload.batches(COMMIT_SIZE)) {
      await sql.query('BEGIN')
      if (statements === 'batch') await applyBatch(sql, batch)
      else for (const event of batch) await apply(sql, event)
      await sql.query('COMMIT')
    }
  } finally {
    sql.release()
  }
}
