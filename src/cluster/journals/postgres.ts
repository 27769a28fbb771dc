// A journal in a PostgreSQL table, with one row for each entry.
import type { Socket } from 'node:net'
import type pg from 'pg'
import loadPg from '#peers/pg'
import { causesOf } from '../../core/errors/causes.js'
import { isRecord } from '../../core/errors/describe.js'
import { invalidArgument } from '../../core/errors/errors.js'
import { clearTimeout, now, setTimeout } from '../../core/loop/platform.js'
import { refuseExtraArguments } from '../../core/validate/arity.js'
import { integer, readFields } from '../../core/validate/options.js'
import { loadPeers } from '../../files/peers.js'
import type { Journal } from '../../types/cluster.js'
import { JOURNAL_HOME, type OwnHome } from '../interface/journal-home.js'
import { JOURNAL_TRANSACTIONS } from '../interface/journal-transactions.js'
import { addressOf, clientOptions, ESCAPING, journalName, plainObject } from './arguments.js'
import {
  type ConnectContext,
  ConnectError,
  hashOf,
  ITEM_MAX_BYTES,
  type JournalCalls,
  type JournalConnection,
  JournalGoneError,
  journalOver,
  READ_MAX_BYTES,
} from './journal.js'
import {
  HOME_STATEMENTS,
  type HomeConnection,
  PRUNE_ROWS,
  ProcessLock,
  postgresHome,
} from './postgres-home.js'
import { checkedPool, DESCRIBE_DATABASE, PoolTransactions, poolerPoolOf } from './postgres-pool.js'
import { bufferOf, type Result, type Statement, sessionOf, type Value } from './postgres-session.js'
import { NO_KEY, prepareTable, requiringKey } from './postgres-table.js'

const { Client } = loadPeers('A journal in PostgreSQL', { pg: '8.16.0' }, loadPg)

/** The settings of {@link postgresJournal}. */
export interface PostgresJournalSettings {
  /**
   * The URL of the database, such as `postgres://user:password@host:5432/database?sslmode=verify-full`. Escape special
   * characters in the password with `encodeURIComponent()`.
   *
   * To survive a failover, list the primary and its standbys, as in `postgres://user@one:5432,two:5432/database`. The
   * journal uses whichever is the primary. If two claim that role, it uses the one that was promoted last, provided
   * that the servers report their timelines.
   *
   * The type includes `undefined` so that you can pass an environment variable directly. An unset one is an error.
   */
  readonly connectionString: string | undefined
  /**
   * The name of the journal, which must be the same on all nodes of a store. Several stores can share a database under
   * different names. It has 1 to 64 characters: ASCII letters, digits, `-` and `_`. The default vault of the store
   * `shop` is the journal `shop/vault`.
   */
  readonly name: string
  /**
   * Options for each `Client` of `pg`, such as `{ ssl: { ca } }` or `{ password }`.
   *
   * Settings in the URL take precedence. Setting `connectionString`, `host`, `port`, `user` or `database` here is an
   * error, because they belong in the URL.
   */
  readonly options?: object | undefined
  /**
   * How often the nodes renew the copy of the store in the database, how long the journal's entries stay after that, and
   * how long a stopped node stays listed. Deleted data leaves the table within three times this long after a
   * compaction. Give all nodes the same value. Default: 3,600,000, an hour.
   */
  readonly keepMs?: number | undefined
  /**
   * The `pg.Pool` from which the option `transaction` of `append()` and `execute()` takes its connections. It must lead
   * to the same database. Closing the store does not end it.
   *
   * If it goes through a pooler such as PgBouncer, `connectionString` must be a direct address, or have another user.
   */
  readonly pool?: { readonly totalCount: number; connect(): Promise<unknown> } | undefined
}

const ROLE = `
  SELECT pg_is_in_recovery() AS "isStandby", pg_backend_pid() AS backend, current_setting('fsync') AS fsync,
    current_setting('synchronous_standby_names') AS standbys`

/** Each promotion starts a higher timeline. Some hosted services do not allow these functions. */
const TIMELINE = 'SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8) AS timeline'

const TEXTS = {
  ...HOME_STATEMENTS,
  describe: DESCRIBE_DATABASE,
  // Row 0 is the predecessor of entry 1. It is inserted only into an empty journal, or entry 1 could be put again after
  // pruning. The base's empty list comes with it. A dump of a whole store has one of the two rows, so restoring it over
  // this store violates the primary key, instead of mixing the two.
  begin: `
    INSERT INTO tetralog_journal (name, n, hash, item)
    SELECT * FROM (VALUES ($1::text, 0, ''::bytea, ''::bytea), ($1 || '/base', 0, sha256(''), '')) AS first
    WHERE NOT EXISTS (SELECT FROM tetralog_journal WHERE name = $1) ON CONFLICT DO NOTHING`,
  put: `
    WITH before AS (SELECT FROM tetralog_journal WHERE name = $1 AND n = $2::bigint - 1 AND hash = $3 FOR KEY SHARE)
    INSERT INTO tetralog_journal (name, n, hash, item) SELECT $1, $2::bigint, $4::bytea, $5::bytea FROM before
    ON CONFLICT DO NOTHING RETURNING n`,
  // A commit with a notification holds a server-wide lock. This one writes nothing, so it waits for no disk or standby.
  hint: `SELECT pg_notify('tetralog', $1)`,
  // octet_length() does not load the entry. The client receives bytes only as text, hence base64. An entry that is
  // far larger than any node writes is truncated.
  read: `
    SELECT n, encode(substring(item FOR ${READ_MAX_BYTES}), 'base64') FROM (
      SELECT n, item, sum(octet_length(item)) OVER upto AS total, row_number() OVER upto AS nth
      FROM tetralog_journal WHERE name = $1 AND n > $2::bigint
      WINDOW upto AS (ORDER BY n ROWS UNBOUNDED PRECEDING) ORDER BY n LIMIT 4096) AS first
    WHERE total <= $3::bigint OR nth = 1 ORDER BY n`,
  // Beside a WITH clause, the planner would read all entries for max(). So it is in a subquery.
  last: 'SELECT (SELECT max(n) FROM tetralog_journal WHERE name = $1)',
  prune: `
    DELETE FROM tetralog_journal WHERE name = $1 AND n < (
      SELECT least($2::bigint, max(n), min(n) + ${PRUNE_ROWS}) FROM tetralog_journal WHERE name = $1)
    RETURNING n`,
}

const STATEMENTS = Object.fromEntries(
  Object.entries(TEXTS).map(([key, text]) => [
    key,
    /(FROM|INTO) tetralog_journal/.test(text) ? requiringKey(text) : text,
  ]),
) as typeof TEXTS

/**
 * A hint that follows a put in the same round trip. It gives up after 5 ms if other programs hold the notification
 * lock.
 */
const HINT_AFTER_PUT = `
  SELECT set_config('lock_timeout', '5', true), pg_notify('tetralog', $1)
  FROM tetralog_journal WHERE name = $1 AND n = $2::bigint AND hash = $3`
/** After such a failure, hints use another connection for this long. */
const CONTENDED_MS = 60_000

/** Keeps all values as text, whatever type parsers the application has registered with `pg`. */
const AS_TEXT = { getTypeParser: () => (text: string) => text } as pg.CustomTypesConfig
/** The size of a notification, excluding its channel and payload. */
const HINT_HEADER_BYTES = 11
const TRUSTING =
  'with ?sslrootcert=FILE in the URL, or with the option ssl: { ca }. pg checks it with sslmode=require too'
/** After these errors, a new connection finds out what has become of the table. */
const TABLE_CHANGED = new Set<unknown>(['42P01', NO_KEY])
/** What to do about an error, by its SQLSTATE. */
const ADVICE = new Map<unknown, string>([
  [
    '42501',
    'The role must be allowed to create the table, or else run: GRANT SELECT, INSERT, UPDATE, DELETE ON tetralog_journal TO ROLE.',
  ],
  [
    '55P03',
    'Another session holds a lock, such as a restore, or a commit that waits for a standby. Try again when it has finished.',
  ],
])
/** How long to wait for the other hosts after a primary has responded. */
const GRACE_MS = 300
const KEEP_MS = { usual: 3_600_000, min: 100, max: 365 * 24 * 3_600_000 } as const

interface Host {
  /** The host's name and port, for messages. */
  readonly label: string
  client(): pg.Client
}

interface Primary {
  readonly host: Host
  readonly client: pg.Client
  /** The server's timeline, or 0 if it is unknown. */
  readonly timeline: number
  readonly backend: string
  readonly fsync: string
  readonly standbys: string
}

const socketOf = (client: pg.Client) => client.connection.stream as Socket

function drop(client: pg.Client): void {
  // end() writes its goodbye at once. Do not wait for the reply, which a frozen server would never send.
  client.end().catch(() => {})
  socketOf(client).destroy()
}

const timelineOf = (client: pg.Client): Promise<number> =>
  client.query(TIMELINE).then(
    ({ rows }) => Number.parseInt(rows[0].timeline, 16),
    () => 0,
  )

/** Connects to all hosts in parallel, and returns the primary. If there are two, it picks the one promoted last. */
async function findPrimary(hosts: readonly Host[], signal: AbortSignal): Promise<Primary> {
  const clients: pg.Client[] = []
  signal.addEventListener('abort', () => clients.forEach(drop))
  const found: Primary[] = []
  const failures: [string, unknown][] = []
  let timer: NodeJS.Timeout | undefined
  await new Promise((resolve) => {
    const ask = async (host: Host) => {
      try {
        const client = host.client().on('error', () => {})
        clients.push(client)
        await client.connect()
        const [role] = (await client.query(ROLE)).rows
        if (role.isStandby === 't') throw new Error('it is a standby')
        const timeline = hosts.length > 1 ? await timelineOf(client) : 0
        found.push({ host, client, timeline, ...role })
        timer ??= setTimeout(resolve, GRACE_MS)
      } catch (error) {
        failures.push([host.label, error])
      }
    }
    Promise.all(hosts.map(ask)).then(resolve)
  })
  clearTimeout(timer)
  signal.throwIfAborted()
  const [primary] = found.sort((a, b) => b.timeline - a.timeline)
  if (primary === undefined) throw new ConnectError(failures, TRUSTING)
  for (const client of clients) if (client !== primary.client) drop(client)
  return primary
}

/** Returns the unsafe settings that a client can detect. */
function problemsOf({ fsync, standbys }: Primary, hosts: number): string[] {
  const advice = "name the standby in synchronous_standby_names, as in 'FIRST 1 (standby)'"
  const checks: [boolean, string][] = [
    // Neon's commits wait until a majority of its storage nodes have synced them, through a standby of this name.
    [
      fsync === 'off' && standbys.trim() !== 'walproposer',
      'loses entries in a power cut: set fsync = on in PostgreSQL',
    ],
    [
      hosts > 1 && standbys.trim() === '',
      `can lose entries in a failover, because no standby is synchronous: ${advice}`,
    ],
    [
      standbys.includes('*'),
      `can lose entries in a failover, because '*' counts any replication client as a standby: ${advice}`,
    ],
  ]
  return checks.filter(([applies]) => applies).map(([, problem]) => problem)
}

interface PostgresConnection extends JournalConnection, Pick<HomeConnection, 'copy'> {
  /** Runs one of the statements. The journal's name is added as its first value. */
  run(statement: keyof typeof STATEMENTS, values?: Value[]): Promise<Result>
}

async function connectionOf(
  { client, backend }: Primary,
  name: string,
  { session, wake, reportUnsafe }: ConnectContext,
): Promise<PostgresConnection> {
  const socket = socketOf(client)
  // Do not count hints as traffic, because they may arrive even though statements get no reply.
  let hintBytes = 0
  session.traffic = () => ({ received: socket.bytesRead - hintBytes, sent: socket.bytesWritten })
  client.on('error', session.end)
  const sql = await sessionOf(client, backend)
  await prepareTable(sql, reportUnsafe)
  if (wake !== undefined && !sql.isPooled) {
    client.on('notification', ({ channel, payload = '' }) => {
      hintBytes += HINT_HEADER_BYTES + channel.length + Buffer.byteLength(payload)
      if (payload === name) wake()
    })
    await client.query('LISTEN tetralog')
  }

  let warning: string | undefined
  client.on('notice', ({ message }) => {
    warning = message
  })
  let turn: Promise<unknown> = Promise.resolve()
  let contendedUntil = 0
  const inTurn = (statement: Statement, after?: Statement) => {
    const result = turn.then(async () => {
      warning = undefined
      const answer = await sql.run(statement, after)
      // If its wait for the standby is cancelled, a commit succeeds with only a warning. The entry may not be
      // replicated.
      if (statement.text === STATEMENTS.put && warning !== undefined)
        throw new Error(`the server warned: ${warning}`)
      return answer
    })
    turn = result.catch((error) =>
      session.end(TABLE_CHANGED.has(error.code) ? new JournalGoneError(error.message) : error),
    )
    return result
  }
  const run = (key: keyof typeof STATEMENTS, values: Value[] = [], after?: Statement) =>
    inTurn({ name: `tetralog_${key}`, text: STATEMENTS[key], values: [name, ...values] }, after)

  const last = async () => Number((await run('last')).rows[0]?.[0])
  return {
    run,
    copy: async (textFor) => (await inTurn({ text: textFor(name) })).copied,
    canListen: !sql.isPooled,
    async put(n, item, hashBefore, sharesHint) {
      if (n === 1) await run('begin')
      const hash = hashOf(item)
      const hint = {
        name: 'tetralog_hint_after',
        text: HINT_AFTER_PUT,
        values: [name, `${n}`, hash],
      }
      const values = [`${n}`, bufferOf(hashBefore), hash, bufferOf(item)]
      const isHintLeft = sharesHint || sql.isPooled || now() < contendedUntil
      const { rows, hasAfterFailed } = await run('put', values, isHintLeft ? undefined : hint)
      if (hasAfterFailed) contendedUntil = now() + CONTENDED_MS
      return { isStored: rows.length === 1, owesHint: isHintLeft || hasAfterFailed }
    },
    hint: () => run('hint'),
    async read(after, maxBytes) {
      const { rows } = await run('read', [`${after}`, `${maxBytes}`])
      return rows.map(([n, item]) => ({ n: Number(n), item: Buffer.from(item ?? '', 'base64') }))
    },
    last,
    peek: last,
    prune: async (below) => (await run('prune', [`${below}`])).rows.length > 0,
  }
}

/**
 * Works around two problems of `pg`: it drops the option `ssl` if the URL has any TLS parameter, and it checks the
 * certificate of an IP address against `localhost`.
 */
function completeTls(client: pg.Client, given: unknown, rest: string): void {
  if (!client.ssl) return
  // `pg` makes `key` non-enumerable, so spreading would lose it.
  const fieldsOf = (ssl: unknown): Record<string, unknown> =>
    isRecord(ssl) ? { ...ssl, ...('key' in ssl && { key: ssl.key }) } : {}
  const isVerified = /[?&]sslmode=verify-/.test(rest)
  const ssl = {
    host: client.host,
    ...fieldsOf(given),
    ...(isVerified && { rejectUnauthorized: true }),
    ...fieldsOf(client.ssl),
  }
  Object.assign(client.connection, { ssl })
}

function readSettings(settings: unknown) {
  const fields = readFields(plainObject(settings, 'settings'), 'settings', [
    'connectionString',
    'name',
    'options',
    'keepMs',
    'pool',
  ])
  if (fields.connectionString === undefined) {
    throw invalidArgument(
      'settings.connectionString',
      'is undefined: if it comes from an environment variable, set that',
    )
  }
  const address =
    typeof fields.connectionString === 'string' ? addressOf(fields.connectionString) : undefined
  if (address === undefined || !/^postgres(ql)?$/.test(address.scheme)) {
    throw invalidArgument(
      'settings.connectionString',
      `must be a URL such as 'postgres://user:password@host:5432/database'; ${ESCAPING}`,
    )
  }
  const [, ofStore = fields.name, suffix = ''] =
    (typeof fields.name === 'string' && /^(.*)(\/vault)$/.exec(fields.name)) || []
  const name = journalName(ofStore) + suffix
  const options = clientOptions(
    fields.options,
    ['connectionString', 'host', 'port', 'user', 'database'],
    'connectionString',
  )
  const { credentials, rest } = address
  const hasPassword = /:./.test(credentials) || /[?&]password=/.test(rest)
  const hosts = address.hosts.map((host) => ({
    label: host || 'the server',
    client() {
      const connectionString = `postgres://${credentials && `${credentials}@`}${host}${rest}`
      const client = new Client({
        ...options,
        connectionString,
        types: AS_TEXT,
      })
      // `pg` lets a URL override the option `password` even if the URL has none.
      if (!hasPassword && options.password !== undefined)
        Object.assign(client, { password: options.password })
      completeTls(client, options.ssl, rest)
      return client
    },
  }))
  return {
    name,
    hosts,
    connectMs: options.connectionTimeoutMillis,
    keepMs: integer(fields.keepMs ?? KEEP_MS.usual, 'settings.keepMs', KEEP_MS.min, KEEP_MS.max),
    pool: checkedPool(fields.pool),
    database: `postgres://${address.hosts.join(',')}${rest.split('?')[0]}`,
  }
}

/**
 * Creates a journal in a PostgreSQL table. Pass it to `Store.open()` as `journal` on each machine to replicate a store
 * between them. The database then holds the whole store, so the nodes need no directory. It needs the package `pg`.
 *
 * The journal uses the table `tetralog_journal`, and creates it in the first schema of the `search_path` if it is
 * missing. It needs no extension and no superuser rights, and works through PgBouncer. If the roles through which
 * PostgREST, Supabase or Neon publish tables can use the table, it revokes their privileges, or reports that it may not.
 *
 * A cluster is as durable as its journal. Set `fsync = on`, and name a standby in `synchronous_standby_names` so that
 * acknowledged writes survive the loss of the primary. The journal sets `synchronous_commit` itself. Unsafe settings
 * are listed by `problems()` as `JOURNAL_UNSAFE`.
 *
 * This function does not connect. The journal opens three connections as it needs them, and a fourth while it transfers
 * the store's files. It replaces those that fail, and keeps the process alive until it is closed. Closing the store
 * closes the journal too.
 *
 * @param settings The database, the name of the journal, and options for the client.
 * @returns The journal, for the option `journal` of `Store.open()`.
 * @throws {TetralogError} `ERR_INVALID_ARGUMENT` if a setting is missing, unknown or malformed.
 *
 * @example
 * ```ts
 * import { Store } from 'tetralog'
 * import { postgresJournal } from 'tetralog/postgres'
 *
 * // Call this on each machine.
 * export function openNode(): Promise<Store> {
 *   const journal = postgresJournal({ connectionString: process.env.DATABASE_URL, name: 'shop' })
 *   return Store.open({ journal })
 * }
 * ```
 */
export function postgresJournal(settings: PostgresJournalSettings): Journal
export function postgresJournal(...args: [PostgresJournalSettings]): Journal {
  refuseExtraArguments('postgresJournal', args, 1)
  const [settings] = args
  return journalWith(readSettings(settings))
}

const adviceFor = (error: unknown): string | undefined =>
  causesOf(error)
    .map((one) => ADVICE.get(Object(one).code))
    .find(Boolean)

function journalWith(settings: ReturnType<typeof readSettings>): Journal {
  const { name, hosts, database, connectMs, keepMs } = settings
  const lock = new ProcessLock()
  let used: Host | undefined
  let poolerPool: string | undefined
  const open = async (opening: ConnectContext) => {
    const primary = await findPrimary(hosts, opening.session.signal)
    const { host } = primary
    if (used !== undefined && used !== host)
      opening.endOthers(new Error(`${host.label} has become the primary`))
    used = host
    problemsOf(primary, hosts.length).forEach(opening.reportUnsafe)
    const connection = await connectionOf(primary, name, opening)
    poolerPool = connection.canListen ? undefined : poolerPoolOf(primary.client)
    if (opening.wake !== undefined) await lock.retakeOn(connection)
    return connection
  }
  const vault = () => journalWith({ ...settings, name: `${name}/vault`, pool: undefined })
  const extend = (calls: JournalCalls<PostgresConnection>) => ({
    [JOURNAL_HOME]: { ...postgresHome(calls, lock), keepMs, vault } satisfies OwnHome,
    [JOURNAL_TRANSACTIONS]: new PoolTransactions(settings.pool, {
      name,
      describe: () => calls.reading(async (one) => (await one.run('describe')).rows[0]),
      poolerPool: () => poolerPool,
      notePut: calls.notePut,
    }),
  })
  const label = `'${name}' at ${database}`
  const onClose = () => lock.forget()
  return journalOver({
    label,
    maxItemBytes: ITEM_MAX_BYTES,
    connectMs,
    open,
    extend,
    onClose,
    adviceFor,
  })
}
