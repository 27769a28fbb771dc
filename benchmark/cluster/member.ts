// A process that is a node, or inserts into a table, as the benchmark orders it to.
import { setTimeout as sleep } from 'node:timers/promises'
import pg from 'pg'
import { type NewEvent, Store, type TransactionClient } from 'tetralog'
import { natsJournal } from 'tetralog/nats'
import { postgresJournal } from 'tetralog/postgres'
import { Callers, type Work } from '../link/callers.js'
import { obey } from '../link/processes.js'
import { payloadBytes, type WorkloadEvent } from '../workload.js'

export type Address = { readonly name: string } & (
  | { readonly connectionString: string }
  | { readonly servers: string[] }
)

export interface Link {
  readonly port: number
  readonly token: string
  /** The file with that token. */
  readonly tokens: string
}

const TABLE = `
  DROP TABLE IF EXISTS events;
  CREATE TABLE events (
    position bigserial PRIMARY KEY, entity text NOT NULL, version integer NOT NULL, fact text NOT NULL, scope text NOT NULL,
    clock bytea NOT NULL, payload bytea NOT NULL, recorded_at timestamptz NOT NULL DEFAULT now(), UNIQUE (entity, version))`
const INSERT = {
  name: 'insert',
  text: 'INSERT INTO events (entity, version, fact, scope, clock, payload) VALUES ($1, $2, $3, $4, $5, $6) RETURNING position',
}
const ACCOUNTS = `
  DROP TABLE IF EXISTS accounts;
  CREATE TABLE accounts (id bigserial PRIMARY KEY, entity text NOT NULL)`
const pauseMs = 2

const insertAccount = (sql: TransactionClient, entity: string) =>
  sql.query('INSERT INTO accounts (entity) VALUES ($1)', [entity])

/** All connections are made before the first insert. */
async function poolOf(connectionString: string, max: number, tables: string): Promise<pg.Pool> {
  const pool = new pg.Pool({ connectionString, max })
  await pool.query(tables)
  const clients = await Promise.all(Array.from({ length: max }, () => pool.connect()))
  for (const client of clients) client.release()
  return pool
}

function insertOf({ entity, expect, fact, scope, clock, payload }: NewEvent<WorkloadEvent>) {
  const version = typeof expect === 'number' ? expect + 1 : 0
  return { ...INSERT, values: [entity, version, fact, scope, clock, payload] }
}

let store: Store
let callers: Callers
let close: () => Promise<void>

const orders = {
  async join(path: string, address: Address, link?: Link): Promise<void> {
    const journal = 'servers' in address ? natsJournal(address) : postgresJournal(address)
    const linked = link && { link: { url: `http://127.0.0.1:${link.port}`, token: link.token } }
    store = await Store.open(path, { journal, ...linked })
    if (link) await store.serve({ host: '127.0.0.1', port: link.port, tokens: link.tokens })
    callers = new Callers((event) => store.append<WorkloadEvent>(event))
    close = () => store.close()
  },

  /** Each append commits a row too. */
  async joinWithRows(
    path: string,
    connectionString: string,
    name: string,
    max: number,
  ): Promise<void> {
    const pool = await poolOf(connectionString, max, ACCOUNTS)
    store = await Store.open(path, { journal: postgresJournal({ connectionString, name, pool }) })
    callers = new Callers((event) =>
      store.append<WorkloadEvent>(event, {
        transaction: (sql) => insertAccount(sql, event.entity),
      }),
    )
    close = () => store.close().then(() => pool.end())
  },

  async makeTable(connectionString: string, max: number): Promise<void> {
    const pool = await poolOf(connectionString, max, TABLE)
    callers = new Callers((event) => pool.query(insertOf(event)))
    close = () => pool.end()
  },

  /** Each transaction inserts a row and an event. */
  async makeTables(connectionString: string, max: number): Promise<void> {
    const pool = await poolOf(connectionString, max, `${TABLE}; ${ACCOUNTS}`)
    callers = new Callers(async (event) => {
      const client = await pool.connect()
      await client.query('BEGIN')
      await insertAccount(client, event.entity)
      await client.query(insertOf(event))
      await client.query('COMMIT')
      client.release()
    })
    close = () => pool.end()
  },

  close: () => close(),
  appendUntil: (work: Work, end: number) => callers.appendUntil(work, end),

  /** Appends events that begin with the time of their call. */
  async send(count: number): Promise<void> {
    for (let sent = 0; sent < count; sent++) {
      await sleep(pauseMs)
      const payload = Buffer.alloc(payloadBytes)
      payload.writeBigUInt64BE(process.hrtime.bigint())
      await store.append<WorkloadEvent>({ entity: 'timed', fact: 'sent', payload })
    }
  },

  /** Gives the milliseconds that each has taken to come here. */
  async receive(count: number): Promise<number[]> {
    const times: number[] = []
    for await (const { payload } of store.subscribe<WorkloadEvent>({ entity: 'timed' })) {
      times.push(Number(process.hrtime.bigint() - Buffer.from(payload).readBigUInt64BE()) / 1e6)
      if (times.length === count) break
    }
    return times
  },
}

export type Orders = typeof orders

// Each new journal on an old NATS would warn that the server does not sync, which the tables say once.
process.removeAllListeners('warning').on('warning', (warning: NodeJS.ErrnoException) => {
  if (!warning.message.startsWith('JOURNAL_UNSAFE')) console.error(warning.message)
})
obey(orders)
