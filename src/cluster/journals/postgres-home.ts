// Keeps a store's base in the journal's own table, under the name `NAME/base`. Row 0 has the list, and each other row
// has a piece, and is numbered by its hash. Advisory locks show which processes are running.

import { now } from '../../core/loop/platform.js'
import type { OwnHome } from '../interface/journal-home.js'
import { hashOf, type JournalCalls } from './journal.js'
import { bufferOf, type TextRow, type Value } from './postgres-session.js'

export const PRUNE_ROWS = 200

const BASE = `name = $1::text || '/base'`
const HAS_LIST = `EXISTS (SELECT FROM tetralog_journal WHERE ${BASE} AND n = 0 AND hash = $2)`
const lockOf = (run: string): string => `hashtextextended($1::text || '/' || ${run}, 0)`

/** The first value of each is the journal's name. */
export const HOME_STATEMENTS = {
  pieces: `SELECT encode(hash, 'hex') FROM tetralog_journal WHERE ${BASE} AND n > 0`,
  emptyList: `
    INSERT INTO tetralog_journal (name, n, hash, item) VALUES ($1::text || '/base', 0, $2, '') ON CONFLICT DO NOTHING`,
  add: `
    INSERT INTO tetralog_journal (name, n, hash, item) SELECT $1::text || '/base', $3::bigint, $4::bytea, $5::bytea
    WHERE ${HAS_LIST} ON CONFLICT DO NOTHING`,
  // Only this statement deletes pieces, and two of them wait for each other at row 0. So the counted pieces stay.
  publish: `
    WITH published AS (
      UPDATE tetralog_journal SET hash = $3, item = $4 WHERE ${BASE} AND n = 0 AND hash = $2
        AND cardinality($5::bigint[]) = (SELECT count(*) FROM tetralog_journal WHERE ${BASE} AND n = ANY ($5::bigint[]))
        AND EXISTS (SELECT FROM tetralog_journal WHERE name = $1 AND n = $6::bigint AND hash = $7)
      RETURNING n),
    unlisted AS (
      DELETE FROM tetralog_journal
      WHERE ${BASE} AND n > 0 AND n NOT IN (SELECT unnest($5::bigint[])) AND EXISTS (SELECT FROM published))
    SELECT n FROM published`,
  pruneToBase: `
    DELETE FROM tetralog_journal WHERE name = $1 AND ${HAS_LIST} AND n < (
      SELECT least($3::bigint, max(n), min(n) + ${PRUNE_ROWS}) FROM tetralog_journal WHERE name = $1)
    RETURNING n`,
  // The lock is shared, because the server may not have noticed yet that the previous connection has ended. The
  // keepalives make it notice a lost machine within half a minute, instead of two hours.
  announce: `
    SELECT pg_advisory_lock_shared(${lockOf('$2::text')}), set_config('tcp_keepalives_idle', '10', false),
      set_config('tcp_keepalives_interval', '5', false), set_config('tcp_keepalives_count', '3', false),
      set_config('tcp_user_timeout', '25000', false)`,
  // This skips from name to name in the index, so it reads no entries.
  stores: `
    WITH RECURSIVE names AS (
      SELECT min(name) AS name FROM tetralog_journal WHERE $1::text IS NOT NULL
      UNION ALL SELECT (SELECT min(name) FROM tetralog_journal WHERE name > names.name) FROM names WHERE name IS NOT NULL)
    SELECT name FROM names WHERE name NOT LIKE '%/%'`,
  absent: `SELECT run FROM unnest($2::text[]) AS run WHERE pg_try_advisory_xact_lock(${lockOf('run')})`,
}

export interface HomeConnection {
  readonly canListen: boolean
  run(statement: keyof typeof HOME_STATEMENTS, values?: Value[]): Promise<{ rows: TextRow[] }>
  /** Runs the `COPY` that `textFor` returns for the journal's name. */
  copy(textFor: (name: string) => string): Promise<readonly Buffer[]>
}

/** A binary `COPY` of one value has a header, the number of columns and the value's length before it, and a trailer after it. */
const [BEFORE_VALUE, AFTER_VALUE] = [19 + 2 + 4, 2]

/**
 * Reads a row of the base. Only `COPY` gives `pg` bytes instead of text, so nothing has to be encoded. It takes no
 * parameters, but a journal's name has no character that would need escaping.
 */
async function readRow(connection: HomeConnection, n: string): Promise<Buffer | undefined> {
  const parts = await connection.copy(
    (name) =>
      `COPY (SELECT item FROM tetralog_journal WHERE name = '${name}/base' AND n = ${n}) TO STDOUT (FORMAT binary)`,
  )
  const bytes = Buffer.concat(parts)
  return bytes.length > BEFORE_VALUE ? bytes.subarray(BEFORE_VALUE, -AFTER_VALUE) : undefined
}

/** A restart of the server frees all locks. Every running node takes its own again within this time. */
const RELOCK_MS = 3000

const rowOf = (key: string): string => `${BigInt(`0x${key.slice(0, 15)}`) + 1n}`
const arrayOf = (values: Iterable<string>): string => `{${[...values].join()}}`
const firstColumn = ({ rows }: { rows: TextRow[] }): string[] => rows.map(([one]) => one as string)

/** The lock of one journal's process, which each new connection for hints takes again. */
export class ProcessLock {
  run: string | undefined
  #retakenAt = Number.NEGATIVE_INFINITY

  /** Whether other processes may still be reconnecting after an outage that this one has met too. */
  get isRecent(): boolean {
    return now() - this.#retakenAt < RELOCK_MS
  }

  forget(): void {
    this.run = undefined
  }

  async retakeOn(connection: HomeConnection): Promise<void> {
    if (this.run === undefined) return
    this.#retakenAt = now()
    if (connection.canListen) await connection.run('announce', [this.run])
  }
}

export function postgresHome(
  calls: JournalCalls<HomeConnection>,
  lock: ProcessLock,
): Omit<OwnHome, 'keepMs' | 'vault'> {
  const reading: HomeConnection['run'] = (...args) => calls.reading((one) => one.run(...args))
  const transferring: HomeConnection['run'] = (...args) =>
    calls.transferring((one) => one.run(...args))
  const prepareList = async (seen: Uint8Array): Promise<void> => {
    if (seen.length === 0) await transferring('emptyList', [hashOf(seen)])
  }
  return {
    list: async () => (await calls.reading((one) => readRow(one, '0'))) ?? new Uint8Array(),
    stores: async () => firstColumn(await reading('stores')),
    pieces: async () => firstColumn(await reading('pieces')),
    piece: (key) => calls.transferring((one) => readRow(one, rowOf(key))),
    async add(seen, key, bytes) {
      await prepareList(seen)
      const piece = [rowOf(key), Buffer.from(key, 'hex'), bufferOf(bytes)]
      await transferring('add', [hashOf(seen), ...piece])
    },
    async publish(seen, list, { pieces, n, hash }) {
      await prepareList(seen)
      const needs = [arrayOf(new Set(pieces.map(rowOf))), `${n}`, Buffer.from(hash, 'hex')]
      const values = [hashOf(seen), hashOf(list), bufferOf(list), ...needs]
      return (await transferring('publish', values)).rows.length === 1
    },
    async prune(seen, below) {
      while ((await reading('pruneToBase', [hashOf(seen), `${below}`])).rows.length > 0);
    },
    announce: (run) =>
      calls.polling(async (connection) => {
        lock.run = run
        // Behind a pooler, a lock would stay with a server connection that other clients use next.
        if (connection.canListen) await connection.run('announce', [run])
        return connection.canListen
      }),
    absent: (runs) =>
      calls.polling(async (connection) =>
        lock.isRecent ? [] : firstColumn(await connection.run('absent', [arrayOf(runs)])),
      ),
  }
}
