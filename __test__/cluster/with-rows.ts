// Nodes on a real PostgreSQL, each test with a database of its own that has the table `rows`.
import { randomUUID } from 'node:crypto'
import pg from 'pg'
import { afterAll, beforeAll, expect } from 'vitest'
import type { Store, StoreOptions, TransactionClient } from '../../index.js'
import { postgresJournal } from '../../src/cluster/journals/postgres.js'
import { atEnd } from '../helpers/cleanup.js'
import { type Postgres, startPostgres } from '../helpers/journal-servers.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'

export const event = (entity: string, payload: object = {}) => ({ entity, fact: 'noted', payload })

export const insert = (id: string) => (sql: TransactionClient) =>
  sql.query('INSERT INTO rows VALUES ($1)', [id])

/** Appends an event, with a row that is named after its entity. */
export const appendWithRow = (store: Store, id: string, signal?: AbortSignal) =>
  store.append(event(id), { transaction: insert(id), signal })

export async function entitiesOf(store: Store): Promise<string[]> {
  await store.sync()
  return (await store.all().toArray()).map(({ entity }) => entity).sort()
}

export function poolAt(connectionString: string, options: pg.PoolConfig = {}): pg.Pool {
  const pool = new pg.Pool({ connectionString, ...options }).on('error', () => {})
  atEnd(() => pool.end())
  return pool
}

export const withPort = (url: string, port: number): string =>
  Object.assign(new URL(url), { port }).href

export interface NodeOptions extends StoreOptions {
  readonly url?: string
  readonly pool?: pg.Pool
}

export class Database {
  readonly url: string
  readonly pool: pg.Pool

  constructor(url: string) {
    this.url = url
    this.pool = poolAt(url)
  }

  static async at(url: string): Promise<Database> {
    const database = new Database(url)
    await database.pool.query(
      'CREATE TABLE rows (id text PRIMARY KEY, cents int DEFAULT 0 CHECK (cents >= 0))',
    )
    return database
  }

  open({ url = this.url, pool = this.pool, ...options }: NodeOptions = {}): Promise<Store> {
    const journal = postgresJournal({ connectionString: url, name: 'shop', pool })
    return openStore(temporaryFolder(), { journal, ...options })
  }

  async values(text: string): Promise<unknown[]> {
    return (await this.pool.query({ text, rowMode: 'array' })).rows.map(([value]) => value)
  }

  async rows(): Promise<string[]> {
    return ((await this.values('SELECT id FROM rows')) as string[]).sort()
  }

  /** Checks that each row has an event, and each event a row. Returns their names. */
  async agreed(store: Store): Promise<string[]> {
    const [entities, rows] = [await entitiesOf(store), await this.rows()]
    expect(entities).toEqual(rows)
    return rows
  }
}

/** Starts one server for the tests of a suite. */
export function withPostgres() {
  let server: Postgres
  beforeAll(async () => {
    server = await startPostgres()
  }, 120_000)
  afterAll(() => server?.stop())
  return {
    server: () => server,
    async database(): Promise<Database> {
      const name = `d${randomUUID().replaceAll('-', '')}`
      await server.query(`CREATE DATABASE ${name}`)
      return Database.at(server.connectionString.replace(/postgres$/, name))
    },
  }
}
