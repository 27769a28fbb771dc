// Finds and starts the other stores. One that is not installed is left out.
import { statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { hasPostgres } from '../../__test__/helpers/journal-servers.js'
import { optionalPackage, type Package } from '../contenders/install.js'
import type { DatabaseClass } from '../contenders/sqlite.js'
import type { Cleanup } from './cleanup.js'
import { type PostgresServer, startTunedPostgres } from './postgres.js'
import { type RedisClass, type RedisServer, redisVersion, startRedis } from './redis.js'

export interface Rivals {
  readonly sqlite: Package<DatabaseClass> | undefined
  readonly postgres: PostgresServer | undefined
  readonly redis: RedisServer | undefined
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
export async function startRivals(
  folder: string,
  isSmoke: boolean,
  cleanup: Cleanup,
): Promise<Rivals> {
  if (!isSmoke) requireOneDisk(folder)
  const sqlite = optionalPackage<DatabaseClass>('better-sqlite3', !isSmoke)
  const ioredis = redisVersion()
    ? optionalPackage<RedisClass>('ioredis', !isSmoke)
    : leaveOut('Redis', 'redis-server')
  const postgres = hasPostgres
    ? await startTunedPostgres(isSmoke ? [4] : [8, 24, 64], cleanup)
    : leaveOut('PostgreSQL', 'postgres')
  const redis = ioredis && (await startRedis(ioredis.exports, cleanup))
  return { sqlite, postgres, redis }
}
