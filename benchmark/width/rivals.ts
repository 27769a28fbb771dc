// Finds out which of the sides' packages and servers this machine has, and starts PostgreSQL and Redis when they are needed.
import { hasPostgres } from '../../__test__/helpers/journal-servers.js'
import { type PostgresServer, startTunedPostgres } from '../commands/postgres.js'
import { type RedisClass, type RedisServer, redisVersion, startRedis } from '../commands/redis.js'
import { leaveOut } from '../commands/rivals.js'
import { optionalPackage } from '../contenders/install.js'
import { type Need, PACKAGES } from './row.js'
import { peer } from './setting.js'

export class Rivals {
  readonly #mayInstall: boolean
  readonly #cleanup: AsyncDisposableStack
  readonly #known = new Map<Need, boolean>()
  #postgres: PostgresServer | undefined
  #redis: RedisServer | undefined

  constructor(mayInstall: boolean, cleanup: AsyncDisposableStack) {
    this.#mayInstall = mayInstall
    this.#cleanup = cleanup
  }

  /** What was asked for, and is not there. */
  get missing(): Need[] {
    return [...this.#known].filter(([, isThere]) => !isThere).map(([need]) => need)
  }

  /** Says once if something is missing. */
  has(need: Need): boolean {
    return this.#known.getOrInsertComputed(need, () => this.#find(need))
  }

  /** Creates a database, and returns its URL. */
  async database(name: string): Promise<string> {
    this.#postgres ??= await startTunedPostgres([], this.#cleanup)
    await this.#postgres.query(`CREATE DATABASE ${name}`)
    const url = new URL(this.#postgres.connectionString)
    url.pathname = name
    return url.href
  }

  /** Drops a database, so that autovacuum does not disturb later rows. */
  async drop(name: string): Promise<void> {
    const drop = async (how = '') =>
      void (await this.#postgres?.query(`DROP DATABASE ${name} ${how}`))
    // A pool's `end()` resolves before its connections have closed, and cutting one would end the side's process. Without
    // FORCE, PostgreSQL waits five seconds for them.
    await drop().catch(() => drop('WITH (FORCE)'))
  }

  async redisPort(): Promise<number> {
    this.#redis ??= await startRedis(peer<RedisClass>('ioredis'), this.#cleanup)
    return this.#redis.port
  }

  #find(need: Need): boolean {
    if (need === 'route') return this.has('postgres')
    if (need === 'postgres') return hasPostgres || Boolean(leaveOut('PostgreSQL', 'postgres'))
    if (need === 'redis')
      return redisVersion() ? this.has('ioredis') : Boolean(leaveOut('Redis', 'redis-server'))
    const isPackage = PACKAGES.some((name) => name === need)
    return !isPackage || optionalPackage(need, this.#mayInstall) !== undefined
  }
}
