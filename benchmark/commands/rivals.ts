// Finds and starts the other stores. One that is not installed is left out.
import { statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { hasPostgres } from '../../__test__/helpers/journal-servers.js'
import { optionalPackage, type Package } from '../contenders/install.js'
import type { DatabaseClass } from '../contenders/sqlite.js'
import { type PostgresServer, startTunedPostgres } from './postgres.js'
import { type RedisClass, type RedisServer, redisVersion, startRedis } from './redis.js'

/** Each store is loaded or started when a measurement first asks for it. */
export interface Rivals {
  sqlite(): Package<DatabaseClass> | undefined
  postgres(): Promise<PostgresServer | undefined>
  redis(): Promise<RedisServer | undefined>
}

export function leaveOut(name: string, program: string): undefined {
  console.log(`${name} is left out. It needs Linux, with ${program} installed.`)
}

export function requireOneDisk(folder: string): void {
  if (statSync(folder).dev === statSync(tmpdir()).dev) return
  throw new Error(
    `The other servers write to ${tmpdir()}, and Tetralog to ${folder}, so their syncs would differ. ` +
      'Set TMPDIR or --folder so that both are on one file system.',
  )
}

/** A smoke run installs nothing, and tries one small pool. */
export function findRivals(
  folder: string,
  isSmoke: boolean,
  cleanup: AsyncDisposableStack,
): Rivals {
  if (!isSmoke) requireOneDisk(folder)
  return {
    sqlite: once(() => optionalPackage<DatabaseClass>('better-sqlite3', !isSmoke)),
    postgres: once(async () =>
      hasPostgres
        ? startTunedPostgres(isSmoke ? [4] : [8, 24, 64], cleanup)
        : leaveOut('PostgreSQL', 'postgres'),
    ),
    redis: once(async () => {
      if (!redisVersion()) return leaveOut('Redis', 'redis-server')
      const ioredis = optionalPackage<RedisClass>('ioredis', !isSmoke)
      return ioredis && startRedis(ioredis.exports, cleanup)
    }),
  }
}

function once<T>(make: () => T): () => T {
  let made: { readonly value: T } | undefined
  return () => {
    made ??= { value: make() }
    return made.value
  }
}
