// The streams of entities in a table of PostgreSQL. The unique index is the version check.
import type pg from 'pg'
import type { EventType } from 'tetralog'
import { batchSize } from '../contenders/subjects.js'
import { groupsOf } from '../workload.js'
import { countEvents, createEvents, openPools, type PostgresServer, settle } from './postgres.js'
import type { RemoteStreams, Side } from './stores.js'

const schema = `
  CREATE TABLE events (
    position bigserial PRIMARY KEY, entity text NOT NULL, version integer NOT NULL, fact text NOT NULL,
    recorded_at timestamptz NOT NULL DEFAULT now(), payload json NOT NULL, UNIQUE (entity, version))`

// The table starts empty, so the planner would sort a bitmap scan where it reads a large table in the index's order.
const session = ['enable_bitmapscan=off']

const statements = {
  stream: 'SELECT fact, payload FROM events WHERE entity = $1 ORDER BY version',
  latest: 'SELECT fact, payload FROM events WHERE entity = $1 ORDER BY version DESC LIMIT 1',
  append: 'INSERT INTO events (entity, version, fact, payload) VALUES ($1, $2, $3, $4)',
  fill: `
    INSERT INTO events (entity, version, fact, payload)
    SELECT entity, version, event ->> 'fact', event -> 'payload'
    FROM json_to_recordset($1) AS rows (entity text, version integer, event json)`,
}

function streamsIn<E extends EventType>(pool: pg.Pool): RemoteStreams<E> {
  const run = (name: keyof typeof statements, ...values: unknown[]) =>
    pool.query<E>({ name, text: statements[name], values })
  return {
    stream: async (entity) => (await run('stream', entity)).rows,
    latest: async (entity) => (await run('latest', entity)).rows[0],
    append: ({ entity, version, event }) =>
      run('append', entity, version, event.fact, event.payload),
    async fill(rows) {
      for (const batch of groupsOf(rows, batchSize)) await run('fill', JSON.stringify(batch))
      await settle(pool)
    },
    count: () => countEvents(pool),
  }
}

/** All sides share one table. */
export async function streamsInPostgres<E extends EventType>(
  server: PostgresServer,
  cleanup: AsyncDisposableStack,
): Promise<Side<RemoteStreams<E>>[]> {
  await createEvents(server, schema, cleanup)
  return (await openPools(server, cleanup, session)).map((pool, nth) => ({
    name: `${server.name}, pool of ${pool.options.max}`,
    kind: 'peer',
    store: streamsIn<E>(pool),
    isForManyCallers: nth > 0,
  }))
}
