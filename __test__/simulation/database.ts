// The PostgreSQL that is the home of a run's store. Its triggers can hold up a statement, so that a kill meets it.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import pg from 'pg'
import { expect, vi } from 'vitest'
import type { Journal } from '../../index.js'
import { postgresJournal } from '../../src/cluster/journals/postgres.js'
import { type Postgres, startPostgres } from '../helpers/journal-servers.js'
import { temporaryFolder } from '../helpers/stores.js'
import { HOME } from './domain.mjs'

const WAIT = { timeout: 120_000, interval: 20 }
const OF_BASE = `NEW.name = '${HOME.name}/base'`

/** The moments at which a statement can be held up. */
const GATES = {
  piece: `AFTER INSERT ON tetralog_journal FOR EACH ROW WHEN (${OF_BASE} AND NEW.n > 0)`,
  list: `AFTER UPDATE ON tetralog_journal FOR EACH ROW WHEN (${OF_BASE})`,
  row: 'AFTER INSERT ON bookings FOR EACH ROW',
  // The transaction's COMMIT has been sent by then.
  entry: `AFTER INSERT ON tetralog_journal FOR EACH ROW WHEN (current_setting('simulation.has_row', true) = 'yes')`,
}
export type Gate = keyof typeof GATES

const TRIGGERS = Object.entries(GATES).map(
  ([gate, when]) => `CREATE TRIGGER ${gate}_gate ${when} EXECUTE FUNCTION pass('${gate}');`,
)
const SCHEMA = `
  CREATE TABLE bookings (lane text, step int);
  CREATE TABLE written (item bytea);
  CREATE FUNCTION remember() RETURNS trigger LANGUAGE plpgsql AS $$
    BEGIN INSERT INTO written VALUES (NEW.item); RETURN NULL; END $$;
  CREATE TRIGGER remember AFTER INSERT OR UPDATE ON tetralog_journal FOR EACH ROW EXECUTE FUNCTION remember();
  CREATE FUNCTION pass() RETURNS trigger LANGUAGE plpgsql AS $$
    BEGIN
      IF TG_ARGV[0] = 'row' THEN PERFORM set_config('simulation.has_row', 'yes', true); END IF;
      PERFORM pg_advisory_lock_shared(hashtext(TG_ARGV[0]), 0);
      PERFORM pg_advisory_unlock_shared(hashtext(TG_ARGV[0]), 0);
      RETURN NULL;
    END $$;
  ${TRIGGERS.join('\n')}`

export class Database {
  readonly #server: Postgres
  readonly #client: pg.Client

  private constructor(server: Postgres) {
    this.#server = server
    this.#client = new pg.Client({ connectionString: server.connectionString })
  }

  static async start(): Promise<Database> {
    const database = new Database(await startPostgres())
    const journal = database.journal()
    // This creates the journal's table.
    await journal.last().finally(() => journal.close())
    await database.#client.connect()
    await database.#client.query(SCHEMA)
    return database
  }

  /** Returns the address for one process, by which the server can tell whose statement is waiting. */
  urlFor(by: number): string {
    return `${this.#server.connectionString}?application_name=${by}`
  }

  /** The judge's nodes keep the base and the entries that they find. */
  journal(name = HOME.name): Journal {
    return postgresJournal({ connectionString: this.#server.connectionString, name })
  }

  async #rows(text: string, ...values: unknown[]) {
    return (await this.#client.query(text, values)).rows
  }

  /** Waits until a statement of one of some processes reaches a gate, and kills that process. The statement may then still finish. */
  async killAt(gate: Gate, victims: ReadonlyMap<string, () => Promise<void>>, mayFinish: boolean) {
    const waiting = `
      SELECT pid, application_name FROM pg_stat_activity
      WHERE pg_backend_pid() = ANY (pg_blocking_pids(pid)) AND application_name = ANY ($1)`
    const find = () => this.#rows(waiting, [...victims.keys()])
    await this.#rows('SELECT pg_advisory_lock(hashtext($1), 0)', gate)
    const [{ pid, application_name }] = await vi.waitUntil(
      () => find().then((rows) => rows.length > 0 && rows),
      WAIT,
    )
    await victims.get(application_name)?.()
    if (!mayFinish) await this.#rows('SELECT pg_terminate_backend($1, 10000)', pid)
    await this.#rows('SELECT pg_advisory_unlock_all()')
  }

  /** Waits until the journal's entries are gone up to one, by default its present end. That takes a newer base. */
  async pruned(upTo?: number): Promise<void> {
    const text = 'SELECT min(n)::int, max(n)::int FROM tetralog_journal WHERE name = $1'
    const ends = async () => (await this.#rows(text, HOME.name))[0]
    const { max } = await ends()
    await expect.poll(async () => (await ends()).min, WAIT).toBeGreaterThan(upTo ?? max)
  }

  async bookings(lane: string): Promise<unknown[]> {
    return this.#rows('SELECT step FROM bookings WHERE lane = $1 ORDER BY step', lane)
  }

  /** Returns a folder with a file for each row of the journal's table, or for each that was ever written to it. */
  async dump(table: 'tetralog_journal' | 'written'): Promise<string> {
    const folder = temporaryFolder()
    for (const [nth, { item }] of (await this.#rows(`SELECT item FROM ${table}`)).entries())
      writeFileSync(join(folder, `${table}-${nth}`), item)
    return folder
  }

  async stop(): Promise<void> {
    await this.#client.end()
    await this.#server.stop()
  }
}
