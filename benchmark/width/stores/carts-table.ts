// Ways to keep a SQL table of carts up to date: projectInto(), and loops over a subscription.
import type pg from 'pg'
import type { RecordedEvent, Store } from 'tetralog'
import { projectInto } from 'tetralog/sql'
import type { Database } from '../../contenders/sqlite.js'
import { centsOf, type ShopEvent } from '../shop.js'

export interface Projection {
  upTo(position: number): unknown
  close(): Promise<unknown>
}

export type Start<Target> = (store: Store, target: Target) => Projection | Promise<Projection>
type Change = Pick<ShopEvent, 'entity' | 'payload'>
type ApplyAll = (sql: pg.PoolClient, events: readonly Change[]) => Promise<unknown>

export const RESET =
  'DROP TABLE IF EXISTS carts; CREATE TABLE carts (id text PRIMARY KEY, lines int, cents int)'
export const COUNT_LINES = 'SELECT CAST(sum(lines) AS integer) AS lines FROM carts'
const MERGE =
  'ON CONFLICT (id) DO UPDATE SET lines = carts.lines + excluded.lines, cents = carts.cents + excluded.cents'
export const UPSERT = `INSERT INTO carts VALUES ($1, 1, $2) ${MERGE}`
export const SQLITE_UPSERT = `INSERT INTO carts VALUES (?, 1, ?) ${MERGE}`
const UPSERT_ALL = `INSERT INTO carts SELECT id, count(*), sum(cents)
  FROM unnest($1::text[], $2::int[]) AS given (id, cents) GROUP BY id ${MERGE}`
const RESET_CHECKPOINT =
  "DROP TABLE IF EXISTS checkpoints; CREATE TABLE checkpoints (at text); INSERT INTO checkpoints VALUES ('')"

const upsertOne = (sql: pg.PoolClient, { entity, payload }: Change) =>
  sql.query({ name: 'one', text: UPSERT, values: [entity, centsOf(payload)] })

export const upsertEach: ApplyAll = async (sql, events) => {
  for (const event of events) await upsertOne(sql, event)
}

export const upsertAll: ApplyAll = (sql, events) => {
  const values = [events.map(({ entity }) => entity), events.map(({ payload }) => centsOf(payload))]
  return sql.query({ name: 'all', text: UPSERT_ALL, values })
}

let revisions = 0

/** Unless it names a revision, each start rebuilds the table. */
const common = (revision = ++revisions) => ({ name: 'carts', revision, remove: 'rebuild' }) as const
const reset = (sql: pg.PoolClient) => sql.query(RESET)

export const intoPostgres = (store: Store, pool: pg.Pool, revision?: number) =>
  projectInto(store, pool, { ...common(revision), reset, applyBatch: upsertAll })

export const eachIntoPostgres: Start<pg.Pool> = (store, pool) =>
  projectInto(store, pool, { ...common(), reset, apply: upsertOne })

export const intoSqlite: Start<Database> = (store, database) =>
  projectInto(store, database, {
    ...common(),
    reset: (sql) => sql.exec(RESET),
    apply: (sql, { entity, payload }) => sql.prepare(SQLITE_UPSERT).run(entity, centsOf(payload)),
  })

/** Follows the log, with one transaction for each batch, which also saves the checkpoint. */
function loop(
  store: Store,
  commit: (batch: readonly RecordedEvent[], checkpoint: string) => unknown,
): Projection {
  const events = store.subscribe()
  let reached = -1
  let progress = Promise.withResolvers<void>()
  async function follow(): Promise<void> {
    for await (const batch of events.batches()) {
      const last = batch.at(-1)
      if (last === undefined) continue
      await commit(batch, events.checkpoint)
      reached = last.position
      progress.resolve()
      progress = Promise.withResolvers()
    }
  }
  const following = follow()
  return {
    async upTo(position) {
      while (reached < position) await progress.promise
    },
    close: () => events.close().then(() => following),
  }
}

export const loopOnPostgres =
  (applyAll: ApplyAll): Start<pg.Pool> =>
  async (store, pool) => {
    await pool.query(`${RESET}; ${RESET_CHECKPOINT}`)
    return loop(store, async (batch, checkpoint) => {
      const sql = await pool.connect()
      try {
        await sql.query(`BEGIN; UPDATE checkpoints SET at = ${sql.escapeLiteral(checkpoint)}`)
        await applyAll(sql, batch)
        await sql.query('COMMIT')
      } finally {
        sql.release()
      }
    })
  }

export const loopOnSqlite: Start<Database> = (store, database) => {
  database.exec(`${RESET}; ${RESET_CHECKPOINT}`)
  const upsert = database.prepare(SQLITE_UPSERT)
  const save = database.prepare('UPDATE checkpoints SET at = ?')
  const commit = database.transaction(([batch, checkpoint]: [readonly Change[], string]) => {
    for (const { entity, payload } of batch) upsert.run(entity, centsOf(payload))
    save.run(checkpoint)
  })
  return loop(store, (...both) => commit(both))
}
