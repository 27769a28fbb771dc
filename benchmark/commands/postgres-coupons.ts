// Coupons in a table of PostgreSQL, with an index of tags and SERIALIZABLE transactions.
import pg from 'pg'
import { batchSize } from '../contenders/subjects.js'
import { groupsOf } from '../workload.js'
import { type CouponEvent, type Redemption, redeem, tagsOf, usageFold } from './coupons.js'
import { countEvents, createEvents, openPools, type PostgresServer, settle } from './postgres.js'
import type { CouponStore, Side } from './stores.js'

// With `fastupdate`, a read would lock the whole index, and with a sequential scan the whole table. All concurrent
// commands would then conflict.
const schema = `
  CREATE TABLE events (
    position bigserial PRIMARY KEY, entity text NOT NULL, fact text NOT NULL, tags text[] NOT NULL,
    recorded_at timestamptz NOT NULL DEFAULT now(), payload json NOT NULL);
  CREATE INDEX ON events USING gin (tags) WITH (fastupdate = off)`
const session = ['default_transaction_isolation=serializable', 'enable_seqscan=off']

const insert = 'INSERT INTO events (entity, fact, tags, payload)'
const statements = {
  read: 'SELECT fact, payload FROM events WHERE tags && $1 ORDER BY position',
  append: `${insert} VALUES ($1, $2, $3, $4)`,
  // Positions are not committed in order, so only the count shows that the decision has seen every event.
  appendIf: `${insert} SELECT $1, $2, $3, $4 WHERE (SELECT count(*) FROM events WHERE tags && $3) = $5`,
  fill: `${insert} SELECT * FROM json_to_recordset($1) AS rows (entity text, fact text, tags text[], payload json)`,
}
const serializationFailure = '40001'

type Outcome = 'stored' | 'refused' | 'conflict'
type Attempt = (client: pg.PoolClient, redemption: Redemption) => Promise<Outcome>

const run = (on: pg.Pool | pg.PoolClient, name: keyof typeof statements, ...values: unknown[]) =>
  on.query<CouponEvent>({ name, text: statements[name], values })

async function decide(client: pg.PoolClient, redemption: Redemption) {
  const { rows } = await run(client, 'read', tagsOf(redemption))
  const usage = usageFold.initial()
  for (const row of rows) usageFold.apply(usage, row)
  const event = redeem(usage, redemption)
  const values = event && [event.entity, event.fact, event.tags, event.payload]
  return { values, seen: rows.length }
}

/** Four round trips, and one search of the index. */
const inOneTransaction: Attempt = async (client, redemption) => {
  await client.query('BEGIN')
  try {
    const { values } = await decide(client, redemption)
    if (values) await run(client, 'append', ...values)
    await client.query('COMMIT')
    return values ? 'stored' : 'refused'
  } catch (error) {
    await client.query('ROLLBACK')
    throw error
  }
}

/** Two round trips, and two searches of the index. */
const withConditionalInsert: Attempt = async (client, redemption) => {
  const { values, seen } = await decide(client, redemption)
  if (values === undefined) return 'refused'
  const { rowCount } = await run(client, 'appendIf', ...values, seen)
  return rowCount === 1 ? 'stored' : 'conflict'
}

function asConflict(error: unknown): Outcome {
  if (error instanceof pg.DatabaseError && error.code === serializationFailure) return 'conflict'
  throw error
}

function couponsIn(pool: pg.Pool, attempt: Attempt): CouponStore {
  return {
    async redeem(redemption) {
      // `pool.query()` would close its connection after each serialization failure.
      const client = await pool.connect()
      try {
        for (;;) {
          const outcome = await attempt(client, redemption).catch(asConflict)
          if (outcome !== 'conflict') return outcome === 'stored'
        }
      } finally {
        client.release()
      }
    },
    async fill(events) {
      for (const batch of groupsOf(events, batchSize))
        await run(pool, 'fill', JSON.stringify(batch))
      await settle(pool)
    },
    count: () => countEvents(pool),
  }
}

/** All sides share one table. */
export async function couponsInPostgres(
  server: PostgresServer,
  cleanup: AsyncDisposableStack,
): Promise<Side<CouponStore>[]> {
  await createEvents(server, schema, cleanup)
  const attempts = {
    'one transaction': inOneTransaction,
    'conditional insert': withConditionalInsert,
  }
  return (await openPools(server, cleanup, session)).flatMap((pool, nth) =>
    Object.entries(attempts).map(([name, attempt]) => ({
      name: `${server.name}, ${name}, pool of ${pool.options.max}`,
      kind: 'peer',
      store: couponsIn(pool, attempt),
      isForManyCallers: nth > 0,
    })),
  )
}
