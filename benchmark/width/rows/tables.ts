// Projections into SQL: rebuilding a table, and reading one's own write from it.
import { join } from 'node:path'
import type pg from 'pg'
import type { Database } from '../../contenders/sqlite.js'
import { formatWhole } from '../../format.js'
import { callersOf, control, type Open, ours, type Row, rival, rowOf } from '../row.js'
import { peer, type Setting } from '../setting.js'
import { added, centsOf, fill, loggedEvent, logSize, type ShopEvent } from '../shop.js'
import {
  COUNT_LINES,
  eachIntoPostgres,
  intoPostgres,
  intoSqlite,
  loopOnPostgres,
  loopOnSqlite,
  RESET,
  SQLITE_UPSERT,
  type Start,
  UPSERT,
  upsertAll,
  upsertEach,
} from '../stores/carts-table.js'
import { EMMETT, type Emmett, emmettOnPostgres } from '../stores/emmett.js'
import { SCHEMA } from '../stores/postgres.js'
import { SqliteShop } from '../stores/sqlite.js'
import { check, latencyOf, rateOf, rateOfCallers } from '../timing.js'

interface Target<Connection> {
  open(setting: Setting): Connection
  countLines(connection: Connection): unknown
}

/** Appends an event, and waits until the table has it. */
type Write = (event: ShopEvent) => unknown

const POSTGRES: Target<pg.Pool> = {
  open: (setting) => setting.pool(),
  countLines: async (pool) => (await pool.query(COUNT_LINES)).rows[0].lines,
}

const SQLITE: Target<Database> = {
  open: (setting) => setting.sqlite(),
  countLines: (database) => database.prepare(COUNT_LINES).pluck().get(),
}

function rebuilding<C>(count: number, target: Target<C>, start: Start<C>): Open {
  return async (setting) => {
    const connection = target.open(setting)
    const store = await fill(await setting.store(), count, loggedEvent)
    return rateOf(async () => {
      const projection = await start(store, connection)
      await projection.upTo(count - 1)
      await projection.close()
      check(await target.countLines(connection), count)
    }, count)
  }
}

/** Emmett passes its projections one event at a time. */
const emmettProjection = () =>
  peer<Emmett>(EMMETT).postgreSQLProjection({
    name: 'carts',
    canHandle: ['added'],
    truncate: ({ connection }) => connection.client.query('TRUNCATE carts'),
    async handle(events, { connection }) {
      const changes = events.map(({ metadata, data }) => ({
        entity: metadata.streamName,
        payload: data,
      }))
      await upsertEach(connection.client, changes)
    },
  })

/**
 * Emmett updates its checkpoint's row after every event, and each update walks the row's versions of the same transaction. So larger
 * batches are slower. Smaller ones need more reads, each of which passes all earlier events in the index.
 */
const EMMETT_BATCH = 1000

function rebuildingWithEmmett(count: number): Open {
  return async (setting) => {
    const pool = setting.pool()
    await fill(await emmettOnPostgres(setting), count, loggedEvent)
    // Emmett's schema has no index for the order in which it reads.
    await pool.query(`${RESET}; CREATE INDEX ON emt_messages (transaction_id, global_position);
      ANALYZE emt_messages`)
    return rateOf(async () => {
      await pool.query('TRUNCATE emt_processors')
      const consumer = peer<Emmett>(EMMETT).rebuildPostgreSQLProjections({
        connectionString: setting.address('postgres'),
        pulling: { batchSize: EMMETT_BATCH, pullingFrequencyInMs: 0 },
        projection: emmettProjection(),
      })
      await consumer.start().finally(() => consumer.close())
      check(await POSTGRES.countLines(pool), count)
    }, count)
  }
}

function rebuildRows(): Row[] {
  const [few, many] = [logSize(2000), logSize(50_000)]
  const inBatches = (count: number) => [
    ours(rebuilding(count, POSTGRES, intoPostgres), 'postgres'),
    rival('a loop', rebuilding(count, POSTGRES, loopOnPostgres(upsertAll)), 'postgres'),
  ]
  return [
    ...[few, many].map(
      (count): Row => ({
        name: `SQL projection, rebuild of ${formatWhole(count)} events, PostgreSQL`,
        unit: 'events/s',
        sides: inBatches(count),
      }),
    ),
    {
      name: `SQL projection, rebuild of ${formatWhole(few)} events, PostgreSQL, one statement an event`,
      unit: 'events/s',
      sides: [
        ours(rebuilding(few, POSTGRES, eachIntoPostgres), 'postgres'),
        rival('a loop', rebuilding(few, POSTGRES, loopOnPostgres(upsertEach)), 'postgres'),
        rival('Emmett', rebuildingWithEmmett(few), 'postgres', EMMETT),
      ],
    },
    {
      name: `SQL projection, rebuild of ${formatWhole(many)} events, SQLite`,
      unit: 'events/s',
      sides: [
        ours(rebuilding(many, SQLITE, intoSqlite), 'better-sqlite3'),
        rival('a loop', rebuilding(many, SQLITE, loopOnSqlite), 'better-sqlite3'),
      ],
    },
  ]
}

function following<C>(target: Target<C>, start: Start<C>): Open<Write> {
  return async (setting) => {
    const connection = target.open(setting)
    const store = await setting.store()
    const projection = await start(store, connection)
    setting.later(() => projection.close())
    return async (event) => projection.upTo((await store.append(event)).position)
  }
}

async function bothInPostgres(setting: Setting): Promise<Write> {
  const pool = setting.pool(24)
  await pool.query(`${SCHEMA}; ${RESET}`)
  const text = `WITH cart AS (${UPSERT} RETURNING lines)
    INSERT INTO events (entity, version, fact, payload) SELECT $1, lines, $3, $4 FROM cart`
  return ({ entity, fact, payload }) =>
    pool.query({ name: 'both', text, values: [entity, centsOf(payload), fact, payload] })
}

async function inlineInEmmett(setting: Setting): Promise<Write> {
  await setting.pool(1).query(RESET)
  const projections = [{ type: 'inline', projection: emmettProjection() }]
  return (await emmettOnPostgres(setting, { projections })).append
}

function bothInSqlite(setting: Setting): Write {
  const shop = new SqliteShop(setting.sqlite())
  shop.database.exec(RESET)
  const upsert = shop.database.prepare(SQLITE_UPSERT)
  return (event) =>
    shop.commit(() => {
      shop.add(event)
      upsert.run(event.entity, centsOf(event.payload))
    })
}

/** Two processes share a store, and start the same projection. The first applies the events, and the second stands by. */
function standbyRow(): Row {
  const appendingIn =
    (nth: number): Open =>
    async (setting) => {
      const pool = setting.pool()
      const store = await setting.store({ shared: true }, join(setting.folder, 'shared'))
      const projection = await intoPostgres(store, pool, 1)
      setting.later(() => projection.close())
      await projection.upTo()
      let n = 0
      const write = async () => projection.upTo(await store.append(loggedEvent(n++)))
      return setting.nth === nth ? latencyOf(write) : async () => 0
    }
  const sides = [
    ours(appendingIn(1), 'postgres'),
    control('in the active process', appendingIn(0), 'postgres'),
  ]
  return {
    name: 'SQL projection, own write, PostgreSQL, on a standby',
    unit: 'ms',
    sides: sides.map((side) => ({ ...side, processes: 2 })),
  }
}

function ownWriteRows(): Row[] {
  const onPostgres = [
    ours(following(POSTGRES, intoPostgres), 'postgres'),
    rival('a loop', following(POSTGRES, loopOnPostgres(upsertAll)), 'postgres'),
    rival('both in PostgreSQL', bothInPostgres, 'postgres'),
    rival('Emmett, inline', inlineInEmmett, 'postgres', EMMETT),
  ]
  const onSqlite = [
    ours(following(SQLITE, intoSqlite), 'better-sqlite3'),
    rival('a loop', following(SQLITE, loopOnSqlite), 'better-sqlite3'),
    rival('both in SQLite', bothInSqlite, 'better-sqlite3'),
  ]
  let n = 0
  const alone = (write: Write) => latencyOf(() => write(loggedEvent(n++)))
  const nameOf = (database: string, callers: number) =>
    `SQL projection, own write, ${database}, ${callersOf(callers)}`
  return [
    rowOf(nameOf('PostgreSQL', 1), 'ms', onPostgres, alone),
    rowOf(nameOf('PostgreSQL', 64), 'events/s', onPostgres, (write) =>
      rateOfCallers(64, (caller) => () => write(added(`cart:${caller}-${n >> 10}`, n++))),
    ),
    rowOf(nameOf('SQLite', 1), 'ms', onSqlite, alone),
  ]
}

export const tableRows = (): Row[] => [...rebuildRows(), ...ownWriteRows(), standbyRow()]
