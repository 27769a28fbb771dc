// What a side gets in its process: a folder, the addresses of servers, and stores that are closed after the row.
import { join } from 'node:path'
import pg from 'pg'
import { Store, type StoreOptions } from 'tetralog'
import { optionalPackage } from '../contenders/install.js'
import { type Database, type DatabaseClass, tuning } from '../contenders/sqlite.js'
import type { PackageName, ServerName } from './row.js'
import type { Redis, RedisClass } from './stores/redis.js'

export const HOST = '127.0.0.1'

export interface Place {
  /** Names the side's database, and whatever it creates on a server that others use too. */
  readonly id: string
  /** The processes of a side share it. */
  readonly folder: string
  /** The number of this process among those of its side. */
  readonly nth: number
  /** That of `postgres` leads to the side's own database. */
  readonly addresses: Readonly<Partial<Record<ServerName, string>>>
}

const packages = new Map<PackageName, unknown>()

/** Loads a package that the side has named among its needs. */
export const peer = <Exports>(name: PackageName): Exports =>
  packages.getOrInsertComputed(name, () => optionalPackage(name, false)?.exports) as Exports

export class Setting {
  readonly id: string
  readonly folder: string
  readonly nth: number
  readonly cleanup = new AsyncDisposableStack()
  readonly #addresses: Place['addresses']
  #paths = 0

  constructor({ id, folder, nth, addresses }: Place) {
    this.id = id
    this.folder = folder
    this.nth = nth
    this.#addresses = addresses
  }

  address(server: ServerName): string {
    const address = this.#addresses[server]
    if (address === undefined) throw new Error(`The side must name ${server} among its needs.`)
    return address
  }

  /** Runs `close` after the row. */
  later(close: () => unknown): void {
    this.cleanup.defer(async () => void (await close()))
  }

  newPath(): string {
    return join(this.folder, `${this.nth}-${this.#paths++}`)
  }

  async store(options?: StoreOptions, path = this.newPath()): Promise<Store> {
    return this.cleanup.use(await Store.open(path, options))
  }

  async connected(): Promise<Store> {
    return this.cleanup.use(await Store.connect(this.address('tetralog')))
  }

  /** A database that other processes share is not locked exclusively. */
  sqlite(path = this.newPath(), isShared = false): Database {
    const database = new (peer<DatabaseClass>('better-sqlite3'))(path, { timeout: 20_000 })
    this.later(() => database.close())
    const pragmas = tuning.filter((pragma) => !(isShared && pragma.startsWith('locking_mode')))
    for (const pragma of [...pragmas, 'journal_mode = WAL', 'synchronous = FULL'])
      database.pragma(pragma)
    return database
  }

  pool(max = 8, config: pg.PoolConfig = {}): pg.Pool {
    const connectionString = this.address('postgres')
    const pool = new pg.Pool({ connectionString, max, idleTimeoutMillis: 0, ...config })
    this.later(() => pool.end())
    return pool
  }

  get redisAddress(): { host: string; port: number } {
    return { host: HOST, port: Number(this.address('redis')) }
  }

  redis(options?: object): Redis {
    const redis = new (peer<RedisClass>('ioredis'))({ ...this.redisAddress, ...options })
    this.later(() => redis.disconnect())
    return redis
  }
}
