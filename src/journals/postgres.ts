// The entry 'tetralog/postgres': a journal in a table of PostgreSQL.
import type { Socket } from 'node:net'
import pg from 'pg'
import { readFields } from '../arguments/options.js'
import { invalidArgument } from '../engine/errors.js'
import { clearTimeout, setTimeout } from '../platform.js'
import type { Journal } from '../types/cluster.js'
import {
  addressOf,
  checked,
  clientOptions,
  ESCAPING,
  journalName,
  plainObject,
} from './arguments.js'
import {
  type Connection,
  Gone,
  hashOf,
  journalOver,
  type Opening,
  READ_MAX_BYTES,
  reasonOf,
} from './journal.js'

export interface PostgresJournalSettings {
  /** As in `postgres://user:password@host:5432/database?sslmode=verify-full`. Of several hosts, `one:5432,two:5432`, the primary is used. */
  readonly connectionString: string
  /** Tells the stores in one database apart: 1 to 64 letters from a to z, digits, `-` or `_`. */
  readonly name: string
  /** Is passed to each `Client` of `pg`, as in `{ ssl: { ca } }` or `{ password }`. What the URL says comes first. */
  readonly options?: object | undefined
}

/** Items are compressed already, so the server need not try. */
const CREATE = `
  CREATE TABLE tetralog_journal (
    name text NOT NULL, n bigint NOT NULL, hash bytea NOT NULL, item bytea NOT NULL, PRIMARY KEY (name, n));
  ALTER TABLE tetralog_journal ALTER item SET STORAGE EXTERNAL`

/**
 * The lock timeout ends puts that wait behind one whose standby is away: each would keep a process of the server. Plans are
 * made once, perhaps while the table is empty, and have to use the index all the same.
 */
const SETTINGS = `
  SET lock_timeout = 3000; SET client_min_messages = warning; SET bytea_output = hex;
  SET default_transaction_isolation = 'read committed';
  SET enable_seqscan = off; SET enable_bitmapscan = off; SET jit = off;
  SELECT set_config('synchronous_commit', CASE current_setting('synchronous_commit') WHEN 'remote_apply' THEN 'remote_apply' ELSE 'on' END, false)`

/** A standby has no timeline here. Each promotion begins a higher one. */
const ROLE = `
  SELECT CASE WHEN NOT pg_is_in_recovery() THEN left(pg_walfile_name(pg_current_wal_lsn()), 8) END AS timeline,
    current_setting('fsync') AS fsync`

const PRUNE_ROWS = 200

const STATEMENTS = {
  exists: `SELECT 1 WHERE to_regclass('tetralog_journal') IS NOT NULL`,
  // Row 0 stands for "nothing yet". Beside other rows it would let item 1 in again after pruning.
  begin: `
    INSERT INTO tetralog_journal (name, n, hash, item) SELECT $1::text, 0, '', ''
    WHERE NOT EXISTS (SELECT FROM tetralog_journal WHERE name = $1) ON CONFLICT DO NOTHING`,
  put: `
    WITH before AS (SELECT FROM tetralog_journal WHERE name = $1 AND n = $2::bigint - 1 AND hash = $3 FOR KEY SHARE),
      added AS (
        INSERT INTO tetralog_journal (name, n, hash, item) SELECT $1, $2::bigint, $4::bytea, $5::bytea FROM before
        ON CONFLICT DO NOTHING RETURNING n)
    SELECT pg_notify('tetralog', $1) FROM added`,
  // The length of an item is known without loading it.
  read: `
    SELECT n, item FROM (
      SELECT n, item, sum(octet_length(item)) OVER (ORDER BY n ROWS UNBOUNDED PRECEDING) AS total
      FROM tetralog_journal WHERE name = $1 AND n > $2::bigint ORDER BY n LIMIT 4096) AS first
    WHERE total <= ${READ_MAX_BYTES} ORDER BY n`,
  last: 'SELECT max(n) AS n FROM tetralog_journal WHERE name = $1',
  prune: `
    DELETE FROM tetralog_journal WHERE name = $1 AND n < (
      SELECT least($2::bigint, max(n), min(n) + ${PRUNE_ROWS}) FROM tetralog_journal WHERE name = $1)`,
}

/** Values stay text, whatever parsers the program has given to `pg`. */
const AS_TEXT = { getTypeParser: () => (text: string) => text } as pg.CustomTypesConfig
const NO_TABLE = '42P01'
/** How long the other hosts may take after a primary has answered. */
const GRACE_MS = 300

interface Host {
  /** Its name and port. */
  readonly label: string
  client(): pg.Client
}

interface Primary {
  readonly host: Host
  readonly client: pg.Client
  readonly timeline: string
  readonly fsync: string
}

const socketOf = (client: pg.Client) => client.connection.stream as Socket

function drop(client: pg.Client): void {
  // The goodbye is written at once. A frozen server would never answer it.
  client.end().catch(() => {})
  socketOf(client).destroy()
}

/** Asks all hosts at once. If a replaced primary runs again, the one that was promoted last is taken. */
async function findPrimary(hosts: readonly Host[], signal: AbortSignal): Promise<Primary> {
  const clients: pg.Client[] = []
  signal.addEventListener('abort', () => clients.forEach(drop))
  const found: Primary[] = []
  const problems: string[] = []
  let timer: NodeJS.Timeout | undefined
  await new Promise((resolve) => {
    const ask = async (host: Host) => {
      try {
        const client = host.client().on('error', () => {})
        clients.push(client)
        await client.connect()
        const [role] = (await client.query(ROLE)).rows
        if (role.timeline === null) throw new Error('it is a standby')
        found.push({ host, client, ...role })
        timer ??= setTimeout(resolve, GRACE_MS)
      } catch (error) {
        problems.push(`${host.label}: ${reasonOf(error)}`)
      }
    }
    Promise.all(hosts.map(ask)).then(resolve)
  })
  clearTimeout(timer)
  signal.throwIfAborted()
  const [primary] = found.sort(
    (a, b) => Number.parseInt(b.timeline, 16) - Number.parseInt(a.timeline, 16),
  )
  if (primary === undefined) throw new Error(problems.join('; '))
  for (const client of clients) if (client !== primary.client) drop(client)
  return primary
}

async function makeTable(client: pg.Client): Promise<void> {
  const exists = async () => (await client.query(STATEMENTS.exists)).rowCount === 1
  if (await exists()) return
  try {
    await client.query(CREATE)
  } catch (error) {
    // Another node may have been first.
    if (await exists()) return
    throw new Error(
      `the table tetralog_journal is missing, and could not be made: ${reasonOf(error)}`,
    )
  }
}

async function connectionOf(
  client: pg.Client,
  name: string,
  { session, wake }: Opening,
): Promise<Connection> {
  session.received = () => socketOf(client).bytesRead
  client.on('error', session.end)
  await client.query(SETTINGS)
  await makeTable(client)
  if (wake !== undefined) {
    client.on('notification', ({ payload }) => payload === name && wake())
    await client.query('LISTEN tetralog')
  }

  let warning: string | undefined
  client.on('notice', ({ message }) => {
    warning = message
  })
  let turn: Promise<unknown> = Promise.resolve()
  const run = (statement: keyof typeof STATEMENTS, ...values: unknown[]) => {
    const result = turn.then(async () => {
      warning = undefined
      const answer = await client.query({
        name: `tetralog_${statement}`,
        text: STATEMENTS[statement],
        values: [name, ...values],
      })
      // A commit whose wait for the standby was cancelled succeeds, with a warning.
      if (statement === 'put' && warning !== undefined)
        throw new Error(`the server has warned: ${warning}`)
      return answer
    })
    turn = result.catch((error) =>
      session.end(error.code === NO_TABLE ? new Gone(error.message) : error),
    )
    return result
  }

  return {
    async put(n, item, hashBefore) {
      if (n === 1) await run('begin')
      const values = [hashBefore, hashOf(item), item].map((bytes) =>
        Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length),
      )
      return (await run('put', n, ...values)).rowCount === 1
    },
    async read(after) {
      // The client takes bytes in binary, but gives them only as text.
      const { rows } = await run('read', after)
      return rows.map(({ n, item }) => ({ n: Number(n), item: Buffer.from(item.slice(2), 'hex') }))
    },
    last: async () => Number((await run('last')).rows[0].n),
    prune: async (below) => (await run('prune', below)).rowCount !== 0,
  }
}

function readSettings(settings: unknown) {
  const fields = readFields(plainObject(settings, 'settings'), 'settings', [
    'connectionString',
    'name',
    'options',
  ])
  const address =
    typeof fields.connectionString === 'string' ? addressOf(fields.connectionString) : undefined
  if (address === undefined || !/^postgres(ql)?$/.test(address.scheme)) {
    throw invalidArgument(
      'settings.connectionString',
      `must be a URL such as 'postgres://user:password@host:5432/database'; ${ESCAPING}`,
    )
  }
  const name = journalName(fields.name)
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
      const client = new pg.Client({
        fallback_application_name: 'tetralog',
        ...options,
        connectionString,
        types: AS_TEXT,
      })
      // The client lets a URL without a password override the option.
      if (!hasPassword && options.password !== undefined)
        Object.assign(client, { password: options.password })
      return client
    },
  }))
  return {
    name,
    hosts,
    label: `'${name}' at postgres://${address.hosts.join(',')}${rest.split('?')[0]}`,
  }
}

/**
 * Gives a journal in the table `tetralog_journal`, which is made if it is missing. It needs the package `pg`. It connects when
 * it is first used, with up to three connections, and keeps the process alive until it is closed.
 */
export function postgresJournal(settings: PostgresJournalSettings): Journal {
  const { name, hosts, label } = checked(() => readSettings(settings))
  let used: Host | undefined
  return journalOver(label, async (opening) => {
    const { host, client, fsync } = await findPrimary(hosts, opening.session.signal)
    if (used !== undefined && used !== host)
      opening.endOthers(new Error(`${host.label} has become the primary`))
    used = host
    if (fsync === 'off') opening.warn('loses items in a power cut: set fsync = on in PostgreSQL')
    return connectionOf(client, name, opening)
  })
}
