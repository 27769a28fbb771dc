// A Redis server of the benchmark's own, which syncs every write before it answers, and connections to it.
import { spawnSync } from 'node:child_process'
import { freePort, Server } from '../../__test__/helpers/journal-servers.js'

export type StreamEntry = readonly [id: string, fields: readonly string[]]

/** The part of ioredis that is used here. */
export interface RedisClient {
  on(event: 'error', listener: () => void): unknown
  connect(): Promise<void>
  disconnect(): void
  defineCommand(name: string, script: { numberOfKeys: number; lua: string }): void
  xrange(key: string, from: string, to: string): Promise<StreamEntry[]>
  xrevrange(
    key: string,
    from: string,
    to: string,
    ...limit: ['COUNT', number]
  ): Promise<StreamEntry[]>
  xlen(key: string): Promise<number>
  flushall(): Promise<unknown>
}
export type RedisClass = new (options: object) => RedisClient

export interface RedisServer {
  /** With the version. */
  readonly name: string
  readonly port: number
  connect(enableAutoPipelining: boolean): Promise<RedisClient>
}

const program = 'redis-server'
const host = '127.0.0.1'

/** No snapshot and no rewrite of the log takes processor time from a round. */
const settings = {
  appendonly: 'yes',
  appendfsync: 'always',
  save: '',
  'auto-aof-rewrite-percentage': '0',
}

/** Returns nothing if Redis is not installed. */
export function redisVersion(): string | undefined {
  if (process.platform !== 'linux') return undefined
  const { stdout } = spawnSync(program, ['--version'], { encoding: 'utf8' })
  return /v=(\S+)/.exec(stdout ?? '')?.[1]
}

export async function startRedis(
  Redis: RedisClass,
  cleanup: AsyncDisposableStack,
): Promise<RedisServer> {
  const port = await freePort()
  const connect = async (enableAutoPipelining: boolean) => {
    const client = new Redis({
      host,
      port,
      enableAutoPipelining,
      lazyConnect: true,
      retryStrategy: null,
    })
    // The calls reject too.
    client.on('error', () => {})
    await client.connect()
    return client
  }
  const command = (dir: string) => {
    const all = Object.entries({ bind: host, port: `${port}`, dir, ...settings })
    return [program, ...all.flatMap(([name, value]) => [`--${name}`, value])]
  }
  const server = new Server(port, command, async () => (await connect(false)).disconnect())
  // `stop()` alone sends SIGQUIT, on which Redis dumps core.
  cleanup.defer(() => server.kill().then(() => server.stop()))
  await server.start()
  return { name: `Redis ${redisVersion()}`, port, connect }
}
