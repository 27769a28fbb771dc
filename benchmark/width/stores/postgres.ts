// The event store that a user would write on a table in PostgreSQL.
import type pg from 'pg'
import { decide, type HasPayload, replay, retrying, type Shop, type ShopEvent } from '../shop.js'

export interface PostgresShop extends Shop {
  /** Returns an entity's events with all their columns. */
  rows(entity: string): Promise<object[]>
  /** Without a version, the event follows the entity's last. */
  add(event: ShopEvent, version?: number): Promise<{ position: unknown }>
}

/** Settings for a pool that make PostgreSQL use its indexes on tables without statistics. */
export const USE_INDEXES = {
  options: '-c plan_cache_mode=force_generic_plan -c enable_seqscan=off -c enable_bitmapscan=off',
}

export const SCHEMA = `CREATE TABLE IF NOT EXISTS events (position bigserial PRIMARY KEY, entity text NOT NULL,
  version integer NOT NULL, fact text NOT NULL, recorded_at timestamptz NOT NULL DEFAULT now(), payload json NOT NULL,
  UNIQUE (entity, version))`

const INSERT = 'INSERT INTO events (entity, version, fact, payload)'
const lastVersion = (entity: string) =>
  `coalesce((SELECT max(version) FROM events WHERE entity = ${entity}), -1)`

const STATEMENTS = {
  read: 'SELECT fact, payload FROM events WHERE entity = $1 ORDER BY version',
  rows: 'SELECT * FROM events WHERE entity = $1 ORDER BY version',
  add: `${INSERT} VALUES ($1, coalesce($2, ${lastVersion('$1')} + 1), $3, $4) RETURNING position, version`,
  append: `${INSERT} SELECT e->>'entity', ${lastVersion("e->>'entity'")} + row_number() OVER (PARTITION BY e->>'entity'),
    e->>'fact', e->'payload' FROM json_array_elements($1) e`,
}

const UNIQUE_VIOLATION = '23505'

export async function postgresShop(pool: pg.Pool): Promise<PostgresShop> {
  await pool.query(SCHEMA)
  const query = async (name: keyof typeof STATEMENTS, ...values: unknown[]) =>
    (await pool.query({ name, text: STATEMENTS[name], values })).rows
  const read = (entity: string): Promise<HasPayload[]> => query('read', entity)
  const add: PostgresShop['add'] = async ({ entity, fact, payload }, version) =>
    (await query('add', entity, version, fact, payload))[0]
  return {
    read,
    add,
    rows: (entity) => query('rows', entity),
    append: (events) =>
      Array.isArray(events) ? query('append', JSON.stringify(events)) : add(events),
    command: retrying(
      ({ code }) => code === UNIQUE_VIOLATION,
      async (entity) => {
        const events = await read(entity)
        return add({ entity, ...decide(replay(events)) }, events.length)
      },
    ),
  }
}
