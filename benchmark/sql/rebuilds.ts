// Measures rebuilds of the table. Every round starts with `RESET`, and fails unless it leaves the right rows.
import type pg from 'pg'
import type { Store } from 'tetralog'
import { projectInto } from 'tetralog/sql'
import type { PostgresServer } from '../commands/postgres.js'
import type { Package } from '../contenders/install.js'
import type { Database } from '../contenders/sqlite.js'
import { formatWhole } from '../format.js'
import { type Contender, type Measurement, rate } from '../measurement.js'
import { BATCH_SIZE, type Emmett, rebuildWithEmmett } from './emmett.js'
import { REBUILD } from './names.js'
import {
  COMMIT_SIZE,
  type ItemAdded,
  RESET,
  SELECT,
  UPSERT,
  upsertValues,
  type Workload,
} from './orders.js'
import { loopInPostgres, projectIntoPostgres, type Statements } from './postgres.js'

interface Side extends Pick<Contender, 'name' | 'kind'> {
  /** `revision` is higher in each round. */
  rebuild(revision: number): Promise<void> | void
}

interface Target {
  readonly name: string
  /** Drops the table, so that no side inherits the rows or the background work of another. */
  clear(): unknown
  rows(): Promise<unknown[]> | unknown[]
}

const ours = { name: 'projectInto()', kind: 'tetralog' } as const
const bare = { name: 'a bare loop', kind: 'raw' } as const

function rebuilds(workload: Workload, target: Target, sides: readonly Side[]): Measurement {
  let revision = 0
  const contenders = sides.map(({ name, kind, rebuild }) => ({
    name,
    kind,
    async round() {
      await target.clear()
      const perSecond = await rate(workload.count, () => rebuild(++revision))
      workload.verify(await target.rows())
      return perSecond
    },
  }))
  return {
    name: `${REBUILD} ${formatWhole(workload.count)} events, ${target.name}`,
    unit: 'events/s',
    size: `${formatWhole(workload.orders)} rows`,
    contenders,
  }
}

export function postgresRebuilds(
  store: Store<ItemAdded>,
  workload: Workload,
  server: PostgresServer,
  pool: pg.Pool,
  statements: Statements,
  emmett?: Package<Emmett>,
): Measurement {
  const target: Target = {
    name: statements === 'batch' ? `one statement a batch, ${server.name}` : server.name,
    async clear() {
      await pool.query('DROP TABLE IF EXISTS orders')
      await pool.query('CHECKPOINT')
    },
    rows: async () => (await pool.query(SELECT)).rows,
  }
  const tetralog: Side = {
    ...ours,
    async rebuild(revision) {
      await using projection = await projectIntoPostgres(
        store,
        pool,
        statements,
        revision,
        statements,
      )
      await projection.upTo()
    },
  }
  const peer: Side | undefined = emmett && {
    name: `Emmett ${emmett.version}, batches of ${BATCH_SIZE}`,
    kind: 'peer',
    rebuild: () => rebuildWithEmmett(emmett.exports, server.connectionString, pool),
  }
  const loop: Side = { ...bare, rebuild: () => loopInPostgres(pool, workload, statements) }
  return rebuilds(workload, target, peer ? [tetralog, peer, loop] : [tetralog, loop])
}

export function sqliteRebuilds(
  store: Store<ItemAdded>,
  workload: Workload,
  database: Database,
  version: string,
): Measurement {
  database.pragma('journal_mode = WAL')
  database.pragma('synchronous = FULL')
  database.exec(RESET)
  const text = UPSERT.replaceAll(/\$\d/g, '?')
  const upsert = database.prepare(text)
  const target: Target = {
    name: `better-sqlite3 ${version}`,
    clear: () => database.exec('DROP TABLE IF EXISTS orders; PRAGMA wal_checkpoint(TRUNCATE)'),
    rows: () => database.prepare(SELECT).all(),
  }
  const tetralog: Side = {
    ...ours,
    async rebuild(revision) {
      await using projection = await projectInto(store, database, {
        name: 'orders',
        revision,
        match: { fact: 'itemAdded' },
        reset: (sql) => sql.exec(RESET),
        remove: 'rebuild',
        apply: (sql, { entity, payload }) =>
          sql.prepare(text).run(...upsertValues(entity, payload)),
      })
      await projection.upTo()
    },
  }
  const loop: Side = {
    ...bare,
    rebuild() {
      database.exec(RESET)
      for (const batch of workload.batches(COMMIT_SIZE)) {
        database.exec('BEGIN IMMEDIATE')
        for (const { entity, payload } of batch) upsert.run(...upsertValues(entity, payload))
        database.exec('COMMIT')
      }
    },
  }
  return rebuilds(workload, target, [tetralog, loop])
}
