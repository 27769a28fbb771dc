// A PostgreSQL server of the benchmark's own, and pools of connections to it.
import pg from 'pg'
import { type Postgres, startPostgres } from '../../__test__/helpers/journal-servers.js'

/** Every commit is synced, as by default. */
const settings = {
  shared_buffers: '512MB',
  max_wal_size: '4GB',
  max_connections: '200',
  random_page_cost: '1.1',
}

export interface PostgresServer extends Pick<Postgres, 'connectionString' | 'query'> {
  /** With the version. */
  readonly name: string
  /** The sizes of pools to try, in ascending order. */
  readonly poolSizes: readonly number[]
}

export async function startTunedPostgres(
  poolSizes: readonly number[],
  cleanup: AsyncDisposableStack,
): Promise<PostgresServer> {
  const { connectionString, query, stop } = await startPostgres({ settings })
  cleanup.defer(stop)
  const [row] = await query('SHOW server_version')
  const name = `PostgreSQL ${String(row?.server_version).split(' ')[0]}`
  return { connectionString, query, name, poolSizes }
}

/** Creates the table `events`. It is dropped afterwards, so that autovacuum does not disturb later measurements. */
export async function createEvents(
  server: PostgresServer,
  schema: string,
  cleanup: AsyncDisposableStack,
) {
  await server.query(schema)
  cleanup.defer(async () => void (await server.query('DROP TABLE events')))
}

/** Leaves nothing for the background to do after a bulk insert. */
export async function settle(pool: pg.Pool): Promise<void> {
  await pool.query('VACUUM ANALYZE events')
  await pool.query('CHECKPOINT')
}

export async function countEvents(pool: pg.Pool): Promise<number> {
  const { rows } = await pool.query<{ count: string }>('SELECT count(*) FROM events')
  return Number(rows[0]?.count)
}

/** Opens a pool of each size, with all its connections. `session` has further settings for them. */
export async function openPools(
  { connectionString, poolSizes }: PostgresServer,
  cleanup: AsyncDisposableStack,
  session: readonly string[],
): Promise<pg.Pool[]> {
  // PostgreSQL would plan some prepared statements anew for every call.
  const all = ['plan_cache_mode=force_generic_plan', ...session]
  const options = all.map((setting) => `-c ${setting}`).join(' ')
  const pools: pg.Pool[] = []
  for (const max of poolSizes) {
    const pool = new pg.Pool({ connectionString, options, max, idleTimeoutMillis: 0 })
    cleanup.defer(() => pool.end())
    await Promise.all(Array.from({ length: max }, () => pool.query('SELECT 1')))
    pools.push(pool)
  }
  return pools
}
