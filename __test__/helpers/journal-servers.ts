// Real servers for journals, in temporary directories and on loopback. Tests, benchmarks and proofs use them, so nothing
// here needs vitest.
import { type ChildProcess, execFile, execFileSync, spawn } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { once } from 'node:events'
import * as fs from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { delimiter, dirname, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { jetstreamManager } from '@nats-io/jetstream'
import { connect } from '@nats-io/transport-node'
import pg from 'pg'

export const USER = 'tetralog'
export const PASSWORD = 'pw-of-the-tests'

export function find(program: string, more: string[]): string | undefined {
  const paths = [...(process.env.PATH ?? '').split(delimiter), ...more]
  const path = paths.map((folder) => join(folder, program)).find(fs.existsSync)
  return process.platform === 'linux' && path ? fs.realpathSync(path) : undefined
}

const DEBIAN = '/usr/lib/postgresql'
const versions = fs.existsSync(DEBIAN) ? fs.readdirSync(DEBIAN).reverse() : []
const postgresProgram = find(
  'postgres',
  versions.map((version) => join(DEBIAN, version, 'bin')),
)
const natsProgram = find('nats-server', ['/usr/sbin'])
const poolerProgram = find('pgbouncer', ['/usr/sbin'])

export const hasPooler = poolerProgram !== undefined
export const hasPostgres = postgresProgram !== undefined
export const hasNats = natsProgram !== undefined

/** As in '2.15.1'. Empty without a server. */
export const natsVersion =
  (natsProgram && /\d+\.\d+\.\d+/.exec(`${execFileSync(natsProgram, ['--version'])}`)?.[0]) ?? ''
/** Whether it is one that the documents recommend. Then it is run as they say, with `sync_interval: always`. */
export const isNatsRecent = natsVersion.localeCompare('2.15', 'en', { numeric: true }) >= 0

/** Gives a free port below those that the system hands out, so that no connection takes it while its server is down. */
export async function freePort(): Promise<number> {
  for (;;) {
    const server = createServer().listen(randomInt(12_000, 32_000), '127.0.0.1')
    try {
      await once(server, 'listening')
    } catch {
      continue
    }
    const { port } = server.address() as AddressInfo
    await once(server.close(), 'close')
    return port
  }
}

/** Repeats something until it does not throw, for a minute at most. */
export async function eventually<T>(attempt: () => Promise<T>): Promise<T> {
  for (const end = Date.now() + 60_000; ; await sleep(50)) {
    try {
      return await attempt()
    } catch (error) {
      if (Date.now() > end) throw error
    }
  }
}

function childrenOf(pid: number): number[] {
  const isChild = (name: string) => {
    try {
      return (
        fs.readFileSync(`/proc/${name}/stat`, 'utf8').split(') ')[1]?.split(' ')[1] === `${pid}`
      )
    } catch {
      return false
    }
  }
  return fs
    .readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name) && isChild(name))
    .map(Number)
}

/** Waits for the end of its input, which comes also when this process is killed. Then it ends the server, and cleans up. */
const GUARD = `read _; pids=$(cat "$0/pids"); [ -z "$pids" ] || { kill -CONT $pids; kill -QUIT $pids; sleep 1; }; rm -rf "$0"`

/** One server, with its directory. */
export class Server {
  readonly folder = fs.mkdtempSync(join(tmpdir(), 'tetralog-journal-'))
  readonly port: number
  readonly #command: (folder: string) => string[]
  readonly #probe: () => Promise<unknown>
  readonly #user: object
  readonly #guard = spawn('sh', ['-c', GUARD, this.folder], {
    detached: true,
    stdio: ['pipe', 'ignore', 'ignore'],
  })
  #child: ChildProcess | undefined

  constructor(
    port: number,
    command: (folder: string) => string[],
    probe: () => Promise<unknown>,
    user = {},
  ) {
    this.port = port
    this.#command = command
    this.#probe = probe
    this.#user = user
    this.#guard.unref()
  }

  #note(pids: number[]): void {
    fs.writeFileSync(join(this.folder, 'pids'), pids.join(' '))
  }

  /** Signals all its processes: those of PostgreSQL are in no common group. The first is halted, so that it makes no more. */
  #signal(signal: NodeJS.Signals): void {
    const pid = this.#child?.pid
    if (pid === undefined) return
    this.#child?.kill('SIGSTOP')
    const pids = [...childrenOf(pid), pid]
    this.#note(signal === 'SIGSTOP' ? pids : [pid])
    for (const each of pids) {
      try {
        process.kill(each, signal)
      } catch {
        // It has just ended.
      }
    }
  }

  #spawn(): void {
    const [program = '', ...args] = this.#command(this.folder)
    const log = fs.openSync(join(this.folder, 'log'), 'a')
    const child = spawn(program, args, {
      ...this.#user,
      cwd: this.folder,
      stdio: ['ignore', log, log],
    })
    fs.closeSync(log)
    child.unref()
    child.on('exit', () => {
      this.#child = undefined
      this.#note([])
    })
    this.#child = child
    this.#note(child.pid === undefined ? [] : [child.pid])
  }

  /** Starts it with the data and the port that it had, unless it runs. Resolves when it answers. */
  async start(): Promise<void> {
    await eventually(() => {
      // PostgreSQL gives up while processes of a killed one are left.
      if (this.#child === undefined) this.#spawn()
      return this.#probe()
    }).catch((cause) => {
      throw new Error(
        `The server does not start:\n${fs.readFileSync(join(this.folder, 'log'), 'utf8').slice(-2000)}`,
        { cause },
      )
    })
  }

  async #end(signal: NodeJS.Signals): Promise<void> {
    const child = this.#child
    if (child === undefined) return
    child.ref()
    const ended = once(child, 'exit')
    this.#signal(signal)
    this.thaw()
    await ended
  }

  /** Ends it with SIGKILL. Its data stays. */
  kill(): Promise<void> {
    return this.#end('SIGKILL')
  }

  async restart(): Promise<void> {
    await this.kill()
    await this.start()
  }

  /** Halts it. Its connections stay open, and new ones get no answer. */
  freeze(): void {
    this.#signal('SIGSTOP')
  }

  thaw(): void {
    this.#signal('SIGCONT')
  }

  /** Ends it, and removes its data. */
  async stop(): Promise<void> {
    // SIGKILL would leave the shared memory of PostgreSQL behind.
    await this.#end('SIGQUIT')
    fs.rmSync(this.folder, { recursive: true, force: true, maxRetries: 5 })
    this.#guard.stdin.end()
  }
}

export interface Postgres {
  /** The address of all servers, with a superuser and its password. */
  readonly connectionString: string
  /** The server that was the primary at first. */
  readonly primary: Server
  readonly standby: Server | undefined
  /** Runs SQL on the primary, which is the standby after `promote()`, and gives the rows. */
  query(text: string, values?: unknown[]): Promise<Record<string, unknown>[]>
  /** Makes the standby a primary, which has no standby itself. Kill or freeze the other one first. */
  promote(): Promise<void>
  /** Makes a base backup. The result restores the primary from it, up to a point from `pg_create_restore_point()`. */
  backUp(): Promise<(point: string) => Promise<void>>
  stop(): Promise<void>
}

/** PostgreSQL and PgBouncer refuse to run as root. */
const nobody = process.getuid?.() === 0 ? { uid: 65534, gid: 65534 } : undefined

const postgresUrl = (...ports: number[]) =>
  `postgres://${USER}:${PASSWORD}@${ports.map((port) => `127.0.0.1:${port}`).join(',')}/postgres`

async function queryAt(port: number, text: string, values?: unknown[]) {
  const client = new pg.Client({
    connectionString: postgresUrl(port),
    connectionTimeoutMillis: 10_000,
  })
  client.on('error', () => {})
  try {
    await client.connect()
    return (await client.query(text, values)).rows
  } finally {
    await client.end()
  }
}

/** Starts PostgreSQL, with a synchronous standby if that is asked for. `settings` are as in postgresql.conf. */
export async function startPostgres({
  standby: hasStandby = false,
  settings = {} as Record<string, string>,
} = {}): Promise<Postgres> {
  if (postgresProgram === undefined) throw new Error('PostgreSQL is not installed.')
  const all = {
    listen_addresses: '127.0.0.1',
    unix_socket_directories: '',
    dynamic_shared_memory_type: 'mmap',
    ...settings,
  }
  const flags = Object.entries(all).map(([name, value]) => `--${name}=${value}`)
  const servers: Server[] = []
  const stop = async () => void (await Promise.all(servers.map((server) => server.stop())))
  const add = async (tool: string, ...args: string[]) => {
    const port = await freePort()
    const command = () => [postgresProgram, '-D', 'data', '-p', `${port}`, ...flags]
    const server = new Server(port, command, () => queryAt(port, 'SELECT 1'), nobody)
    servers.push(server)
    fs.writeFileSync(join(server.folder, 'password'), PASSWORD, { mode: 0o644 })
    if (nobody) fs.chownSync(server.folder, nobody.uid, nobody.gid)
    const program = join(dirname(postgresProgram), tool)
    await promisify(execFile)(program, ['-D', 'data', '--no-sync', ...args], {
      ...nobody,
      cwd: server.folder,
    })
    await server.start()
    return server
  }
  try {
    const primary = await add(
      'initdb',
      '-U',
      USER,
      '--pwfile=password',
      '--auth=scram-sha-256',
      '--no-locale',
      '-E',
      'UTF8',
    )
    let port = primary.port
    const query = (text: string, values?: unknown[]) => queryAt(port, text, values)
    let standby: Server | undefined
    if (hasStandby) {
      standby = await add(
        'pg_basebackup',
        '-d',
        `${postgresUrl(port)}?application_name=standby`,
        '-R',
        '--checkpoint=fast',
      )
      await query("ALTER SYSTEM SET synchronous_standby_names = 'FIRST 1 (standby)'")
      await query('SELECT pg_reload_conf()')
      await eventually(async () => {
        const rows = await query("SELECT 1 FROM pg_stat_replication WHERE sync_state = 'sync'")
        if (rows.length === 0) throw new Error('The standby is not synchronous.')
      })
    }
    const promote = async () => {
      if (standby === undefined) throw new Error('There is no standby.')
      port = standby.port
      await query('SELECT pg_promote()')
    }
    const backUp = async () => {
      const inFolder = (program: string, ...args: string[]) =>
        promisify(execFile)(program, args, { ...nobody, cwd: primary.folder })
      const tool = join(dirname(postgresProgram), 'pg_basebackup')
      await query("SELECT pg_create_physical_replication_slot('keeps_the_wal', true)")
      await inFolder(tool, '-D', 'backup', '-d', postgresUrl(port), '--no-sync', '-c', 'fast')
      return async (point: string) => {
        await primary.kill()
        const recovery = [
          `restore_command = 'cp ../old/pg_wal/%f %p'`,
          `recovery_target_name = '${point}'`,
          `recovery_target_action = 'promote'`,
        ]
        await inFolder('sh', '-c', 'mv data old && mv backup data && touch data/recovery.signal')
        fs.appendFileSync(join(primary.folder, 'data/postgresql.conf'), recovery.join('\n'))
        await primary.start()
        await eventually(() => query('SELECT pg_current_wal_lsn()'))
      }
    }
    const connectionString = postgresUrl(...servers.map((server) => server.port))
    return { connectionString, primary, standby, query, promote, backUp, stop }
  } catch (error) {
    await stop()
    throw error
  }
}

export interface Pooler {
  readonly connectionString: string
  readonly server: Server
  query: Postgres['query']
}

/** Starts PgBouncer in transaction mode, with `size` connections to the primary, which it hands out in turn. */
export async function startPooler({ primary }: Postgres, size: number): Promise<Pooler> {
  if (poolerProgram === undefined) throw new Error('PgBouncer is not installed.')
  const port = await freePort()
  const query: Pooler['query'] = (text, values) => queryAt(port, text, values)
  const server = new Server(
    port,
    () => [poolerProgram, 'pooler.ini'],
    () => query('SELECT 1'),
    nobody,
  )
  const lines = [
    '[databases]',
    `postgres = host=127.0.0.1 port=${primary.port}`,
    '[pgbouncer]',
    'listen_addr = 127.0.0.1',
    `listen_port = ${port}`,
    'unix_socket_dir =',
    'auth_type = scram-sha-256',
    'auth_file = users',
    'pool_mode = transaction',
    `default_pool_size = ${size}`,
    'server_round_robin = 1',
  ]
  fs.writeFileSync(join(server.folder, 'pooler.ini'), lines.join('\n'), { mode: 0o644 })
  fs.writeFileSync(join(server.folder, 'users'), `"${USER}" "${PASSWORD}"\n`, { mode: 0o644 })
  if (nobody) fs.chownSync(server.folder, nobody.uid, nobody.gid)
  await server.start().catch(async (error) => {
    await server.stop()
    throw error
  })
  return { connectionString: postgresUrl(port), server, query }
}

export interface Nats {
  /** The addresses, with a user and its password. */
  readonly servers: string[]
  /** The servers, in the same order. */
  readonly nodes: Server[]
  /** Connects to one of those that answer. */
  connect(): ReturnType<typeof connect>
  /** Gives the server that leads the stream of a journal. */
  leaderOf(name: string): Promise<Server>
  stop(): Promise<void>
}

/**
 * Starts one NATS server with JetStream, or a cluster. `config` is added to the configuration of each. `routeOf` returns the port
 * through which one server reaches the cluster port of another.
 */
export async function startNats({
  count = 1,
  config = '',
  routeOf = async (port: number, _from: number, _to: number) => port,
} = {}): Promise<Nats> {
  if (natsProgram === undefined) throw new Error('nats-server is not installed.')
  const free = new Set<number>()
  while (free.size < 2 * count) free.add(await freePort())
  const ports = [...free].slice(0, count)
  const clusterPorts = [...free].slice(count)
  const routes = await Promise.all(
    ports.map((_, from) =>
      Promise.all(clusterPorts.map((port, to) => (from === to ? port : routeOf(port, from, to)))),
    ),
  )
  // Servers would otherwise learn the direct way from each other.
  const isDirect = routes.flat().every((port) => clusterPorts.includes(port))
  const advertised = isDirect ? '' : `advertise: "127.0.0.1:${await freePort()}", `
  const connectTo = (...to: number[]) =>
    connect({
      servers: to.map((port) => `127.0.0.1:${port}`),
      user: USER,
      pass: PASSWORD,
      reconnect: false,
      tls: null,
      timeout: 2000,
    })
  const nodes = ports.map((port, index) => {
    const probe = async () => (await connectTo(port)).close()
    const server = new Server(port, () => [natsProgram, '-c', 'nats.conf'], probe)
    const cluster = `cluster { name: tests, listen: "127.0.0.1:${clusterPorts[index]}", ${advertised}routes: [${routes[index]?.map((route) => `"nats://127.0.0.1:${route}"`)}] }`
    const lines = [
      `server_name: n${index}`,
      `listen: "127.0.0.1:${port}"`,
      `jetstream { store_dir: "${server.folder}"${isNatsRecent ? ', sync_interval: always' : ''} }`,
      `authorization { user: ${USER}, password: "${PASSWORD}", timeout: 10 }`,
      count > 1 ? cluster : '',
      config,
    ]
    fs.writeFileSync(join(server.folder, 'nats.conf'), lines.join('\n'))
    return server
  })
  const ask = <T>(
    question: (manager: Awaited<ReturnType<typeof jetstreamManager>>) => Promise<T>,
  ) =>
    eventually(async () => {
      const connection = await connectTo(...ports)
      try {
        return await question(await jetstreamManager(connection, { timeout: 1000 }))
      } finally {
        await connection.close()
      }
    })
  const leaderOf = (name: string) =>
    ask(async ({ streams }) => {
      const { cluster } = await streams.info(`tetralog-${name}`)
      const leader = nodes.find((_, index) => count === 1 || cluster?.leader === `n${index}`)
      if (leader === undefined) throw new Error('The stream has no leader.')
      return leader
    })
  const stop = async () => void (await Promise.all(nodes.map((node) => node.stop())))
  try {
    await Promise.all(nodes.map((node) => node.start()))
    // A cluster is ready when it can place a stream on all its servers.
    await ask(({ streams }) => streams.add({ name: 'ready', num_replicas: Math.min(count, 3) }))
  } catch (error) {
    await stop()
    throw error
  }
  const servers = ports.map((port) => `nats://${USER}:${PASSWORD}@127.0.0.1:${port}`)
  return { servers, nodes, connect: () => connectTo(...ports), leaderOf, stop }
}
