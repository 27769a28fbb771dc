// Emmett's side of the suite `sql`: its event table in PostgreSQL, and its own way to rebuild a projection.
import type { EventStore } from '@event-driven-io/emmett'
import type pg from 'pg'
import { type Item, RESET, UPSERT, upsertValues, type Workload } from './orders.js'

interface Context {
  readonly connection: { readonly client: pg.PoolClient }
}

interface Message {
  readonly data: Item
  readonly metadata: { readonly streamName: string }
}

/** The part of the package that is used here. */
export interface Emmett {
  readonly defaultTag: string
  getPostgreSQLEventStore(
    connectionString: string,
    options?: object,
  ): EventStore & {
    readonly schema: { migrate(): Promise<unknown> }
    close(): Promise<void>
  }
  postgreSQLProjection(definition: {
    name: string
    canHandle: string[]
    truncate(context: Context): Promise<unknown>
    handle(events: Message[], context: Context): Promise<void>
  }): unknown
  rebuildPostgreSQLProjections(options: object): { start(): Promise<void>; close(): Promise<void> }
}

/**
 * Emmett updates its checkpoint's row after every event, and each update walks the row's versions of the same transaction. So larger
 * batches are slower. Smaller ones need more reads, each of which passes all earlier events in the index.
 */
export const BATCH_SIZE = 1000

/** Writes the rows that `appendToStream()` would, which takes a transaction for each stream that it appends to. */
const INSERT = `INSERT INTO emt_messages (stream_id, stream_position, message_type, message_data, partition,
    message_metadata, message_schema_version, message_id, transaction_id)
  SELECT event->>'entity', ($2::int + nth - 1) / $3::int + 1, event->>'fact', event->'payload', $4,
    '{}', '1', gen_random_uuid(), pg_current_xact_id()
  FROM jsonb_array_elements($1) WITH ORDINALITY AS batch (event, nth) ORDER BY nth`

export async function fillEmmett(
  emmett: Emmett,
  connectionString: string,
  pool: pg.Pool,
  workload: Workload,
): Promise<void> {
  const store = emmett.getPostgreSQLEventStore(connectionString)
  await store.schema.migrate().finally(() => store.close())
  let first = 0
  for (const batch of workload.batches()) {
    await pool.query(INSERT, [JSON.stringify(batch), first, workload.orders, emmett.defaultTag])
    first += batch.length
  }
  // Emmett's schema has no index for the order in which it reads, so every batch would scan the whole table.
  await pool.query('CREATE INDEX ON emt_messages (transaction_id, global_position)')
  await pool.query('VACUUM ANALYZE emt_messages')
}

export async function rebuildWithEmmett(
  emmett: Emmett,
  connectionString: string,
  pool: pg.Pool,
): Promise<void> {
  // A rebuild would resume from the checkpoint of the previous round.
  await pool.query('TRUNCATE emt_processors')
  const consumer = emmett.rebuildPostgreSQLProjections({
    connectionString,
    pulling: { batchSize: BATCH_SIZE, pullingFrequencyInMs: 0 },
    projection: emmett.postgreSQLProjection({
      name: 'orders',
      canHandle: ['itemAdded'],
      truncate: ({ connection }) => connection.client.query(RESET),
      async handle(events, { connection }) {
        for (const { metadata, data } of events)
          await connection.client.query(UPSERT, upsertValues(metadata.streamName, data))
      },
    }),
  })
  await consumer.start().finally(() => consumer.close())
}
