import { readFileSync } from 'node:fs'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { Store } from '../../../index.js'
import { postgresJournal } from '../../../src/cluster/journals/postgres.js'
import {
  eventually,
  hasPooler,
  hasPostgres,
  PASSWORD,
  type Pooler,
  type Postgres,
  startPooler,
  startPostgres,
  USER,
} from '../../helpers/journal-servers.js'
import { hasOpenssl } from '../../helpers/openssl.js'
import { temporaryFolder } from '../../helpers/stores.js'
import { allowWarnings, warningsOf } from '../../helpers/warnings.js'
import { certificateFor } from './certificate.js'
import {
  contract,
  expectRefusal,
  fill,
  hash,
  itemOf,
  kept,
  newName,
  numbers,
  putNext,
} from './contract.js'

allowWarnings('JOURNAL_UNSAFE')

test.each<[unknown, string]>([
  [undefined, 'settings'],
  ['postgres://u:secret@h/db', 'settings'],
  [{ name: 'a' }, 'settings.connectionString'],
  [{ name: 'a', connectionString: undefined }, 'settings.connectionString'],
  [{ name: 'a', connectionString: 'mysql://u:secret@h/db' }, 'settings.connectionString'],
  [{ name: 'a', connectionString: 'postgres://u:secret@h:x/db' }, 'settings.connectionString'],
  [{ name: 'a', connectionString: 'postgres://u:12/secret@h/db' }, 'settings.connectionString'],
  [{ name: 'a', connectionString: 'postgres://h,/db' }, 'settings.connectionString'],
  [{ name: 'a b', connectionString: 'postgres://h/db' }, 'settings.name'],
  [{ name: 'a', url: 'postgres://u:secret@h/db' }, 'settings.url'],
  [
    { name: 'a', connectionString: 'postgres://h/db', options: { host: 'h' } },
    'settings.options.host',
  ],
])('the settings %j are refused', (settings, argument) => {
  expectRefusal(() => postgresJournal(settings as never), argument)
})

describe.skipIf(!hasPostgres)('a journal in PostgreSQL (needs postgres)', () => {
  let postgres: Postgres
  beforeAll(async () => {
    // With statistics, the planner would see that the table is tiny, and use no index.
    postgres = await startPostgres({ settings: { autovacuum: 'off' } })
  }, 90_000)
  afterAll(() => postgres?.stop(), 60_000)

  const as = (login: string, name: string, options?: object) => {
    const connectionString = postgres.connectionString.replace(`${USER}:${PASSWORD}`, login)
    return kept(postgresJournal({ connectionString, name, options }))
  }
  const open = (name: string, password = PASSWORD) => as(`${USER}:${password}`, name)

  contract({
    open,
    server: () => postgres.primary,
    empty: () => postgres.query('TRUNCATE tetralog_journal'),
    remove: () => postgres.query('DROP TABLE tetralog_journal'),
  })

  const unsafe = (work: () => Promise<unknown>) => warningsOf('JOURNAL_UNSAFE', work)
  const standbys = async (value: string) => {
    await postgres.query(`ALTER SYSTEM SET synchronous_standby_names = '${value}'`)
    await postgres.query('SELECT pg_reload_conf()')
    const shown = [{ synchronous_standby_names: value }]
    await vi.waitFor(
      async () => expect(await postgres.query('SHOW synchronous_standby_names')).toEqual(shown),
      20_000,
    )
  }

  describe.skipIf(!hasPooler)(
    'through a pooler in transaction mode (needs pgbouncer)',
    { tags: 'slow' },
    () => {
      let pooler: Pooler
      beforeAll(async () => {
        await postgres.query(
          "ALTER DATABASE postgres SET default_transaction_isolation = 'serializable'",
        )
        pooler = await startPooler(postgres, 3)
      }, 90_000)
      afterAll(async () => {
        await pooler?.server.stop()
        await postgres.query('ALTER DATABASE postgres RESET ALL')
      }, 60_000)

      const through = ({ connectionString }: Pooler, name: string, password = PASSWORD) =>
        kept(
          postgresJournal({ connectionString: connectionString.replace(PASSWORD, password), name }),
        )

      contract({
        open: (name, password) => through(pooler, name, password),
        server: () => pooler.server,
        empty: () => postgres.query('TRUNCATE tetralog_journal'),
        remove: () => postgres.query('DROP TABLE tetralog_journal'),
      })

      test('nothing stays on the connection that other clients get', async () => {
        const single = await startPooler(postgres, 1)
        onTestFinished(() => single.server.stop(), 60_000)
        const state = () =>
          single.query(`
          SELECT pg_backend_pid(), (SELECT json_object_agg(name, setting) FROM pg_settings) AS settings,
            (SELECT count(*) FROM pg_prepared_statements) AS statements, (SELECT count(*) FROM pg_listening_channels()) AS channels`)
        const before = await state()
        const journal = through(single, newName())
        journal.watch?.(() => {})
        await (await fill(journal, 3)).prune(2)
        expect([await journal.last(), await numbers(journal)]).toEqual([3, [2, 3]])
        expect(await state()).toEqual(before)
      })
    },
  )

  test('a put does not wait for the lock that commits with a notification take', async () => {
    const journal = await fill(open(newName()), 1)
    const blocked = "SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
    const waiting = (count: number) =>
      vi.waitFor(async () => expect(await postgres.query(blocked)).toHaveLength(count), 20_000)
    await postgres.query('CREATE TABLE other (n int)')
    await standbys('missing')
    onTestFinished(() => standbys(''))
    // It keeps the lock while it waits for the standby. One that is faster than the new setting is sent again.
    await eventually(async () => {
      const notifying = postgres.query('INSERT INTO other VALUES (1); NOTIFY other')
      await Promise.race([waiting(1), notifying.then(() => Promise.reject(new Error('too early')))])
    })
    const put = putNext(journal, 2, { timeoutMs: 600_000 })
    await waiting(2)
    await standbys('')
    expect(await put).toBe(true)
  })

  test('last() reads only the end of the index', async () => {
    await as(`${USER}:${PASSWORD}`, newName(), { application_name: 'asking' }).last()
    // If connecting is slow, the journal opens its other connections too.
    const [sent] = await postgres.query(
      "SELECT query FROM pg_stat_activity WHERE application_name = 'asking' AND query LIKE '%FROM tetralog_journal%'",
    )
    const plan = JSON.stringify(await postgres.query(`EXPLAIN ${sent?.query}`, ['shop']))
    expect(plan).toContain('Backward')
  })

  test('a server that refuses to name its timeline is used', async () => {
    await postgres.query(`
      CREATE ROLE hosted LOGIN PASSWORD 'p' IN ROLE pg_read_all_data, pg_write_all_data;
      REVOKE EXECUTE ON FUNCTION pg_current_wal_lsn() FROM public`)
    await open(newName()).last()
    const host = `127.0.0.1:${postgres.primary.port}`
    for (const hosts of [host, `${host},${host}`]) {
      const connectionString = `postgres://hosted:p@${hosts}/postgres`
      await unsafe(() => fill(kept(postgresJournal({ connectionString, name: newName() })), 2))
    }
  })

  test('standbys that do not keep items safe are warned of', async () => {
    const host = `127.0.0.1:${postgres.primary.port}`
    const warningsWith = (hosts: string) => {
      const connectionString = postgres.connectionString.replace(host, hosts)
      return unsafe(() => kept(postgresJournal({ connectionString, name: newName() })).last())
    }
    expect(await warningsWith(host)).toEqual([])
    expect(await warningsWith(`${host},${host}`)).toEqual([
      expect.stringContaining('no standby is synchronous'),
    ])
    onTestFinished(() => standbys(''))
    await standbys('ANY 1 (*)')
    expect(await warningsWith(host)).toEqual([expect.stringContaining('any replication client')])
    await standbys('FIRST 1 (standby)')
    expect(await warningsWith(`${host},${host}`)).toEqual([])
  })

  test("fsync = off is unsafe, unless commits wait for Neon's storage", async () => {
    const fsync = async (value: string) => {
      await postgres.query(`ALTER SYSTEM SET fsync = ${value}`)
      await postgres.query('SELECT pg_reload_conf()')
      await eventually(async () =>
        expect(await postgres.query('SHOW fsync')).toEqual([{ fsync: value }]),
      )
    }
    await open(newName()).last()
    onTestFinished(() => fsync('on').then(() => standbys('')))
    await fsync('off')
    const warnings = () => unsafe(() => open(newName()).last())
    expect(await warnings()).toEqual([expect.stringContaining('power cut')])
    await standbys('walproposer')
    expect(await warnings()).toEqual([])
  })

  test('roles that are published over HTTP lose the table, new or old, and other roles keep it', async () => {
    await postgres.query('CREATE DATABASE published')
    await postgres.query(`
      CREATE ROLE anon; CREATE ROLE visitor; CREATE ROLE app LOGIN PASSWORD 'p';
      CREATE ROLE authenticator LOGIN NOINHERIT IN ROLE visitor`)
    const url = postgres.connectionString.replace(/postgres$/, 'published')
    const client = new pg.Client(url)
    await client.connect()
    onTestFinished(() => client.end())
    const journalAt = (connectionString: string) =>
      kept(postgresJournal({ connectionString, name: 'shop' }))
    const readers = async () => {
      const { rows } = await client.query(`
        SELECT role FROM unnest('{anon,visitor,app}'::text[]) AS role WHERE has_table_privilege(role, 'tetralog_journal', 'SELECT')`)
      return rows.map(({ role }) => role)
    }
    await client.query('ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO anon, visitor, app')
    expect(await unsafe(async () => (await fill(journalAt(url), 2)).close())).toEqual([])
    expect(await readers()).toEqual(['app'])

    await client.query('GRANT ALL ON tetralog_journal TO anon, PUBLIC')
    const guest = journalAt(url.replace(`${USER}:${PASSWORD}`, 'app:p'))
    expect(await unsafe(() => guest.last())).toEqual([
      expect.stringContaining('REVOKE ALL ON tetralog_journal FROM PUBLIC, anon, visitor'),
    ])
    await journalAt(url).last()
    expect(await readers()).toEqual(['app'])
    expect(await numbers(guest)).toEqual([1, 2])

    await client.query('ALTER TABLE tetralog_journal ENABLE ROW LEVEL SECURITY')
    const blind = journalAt(url.replace(`${USER}:${PASSWORD}`, 'app:p'))
    await expect(blind.last()).rejects.toThrow('row security')
    expect(await numbers(journalAt(url))).toEqual([1, 2])
  })

  test.skipIf(!hasOpenssl)(
    'the option ssl counts beside sslmode, which it cannot weaken',
    async () => {
      const { cert, key } = certificateFor('IP:127.0.0.1', postgres.primary.folder)
      await postgres.query(`ALTER SYSTEM SET ssl_cert_file = '${cert}'`)
      await postgres.query(`ALTER SYSTEM SET ssl_key_file = '${key}'`)
      await postgres.query('ALTER SYSTEM SET ssl = on')
      await postgres.query('SELECT pg_reload_conf()')
      const last = (query: string, ssl: object) => {
        const connectionString = postgres.connectionString + query
        return kept(postgresJournal({ connectionString, name: newName(), options: { ssl } })).last()
      }
      const ca = readFileSync(cert, 'utf8')
      expect(await eventually(() => last('', { ca }))).toBe(0)
      for (const query of ['?sslmode=verify-full', '?ssl=true'])
        expect(await last(query, { ca })).toBe(0)
      await expect(last('?sslmode=verify-full', { rejectUnauthorized: false })).rejects.toThrow(
        /self.signed/,
      )
      const connectionString = `${postgres.connectionString}?sslmode=verify-full`
      const journal = postgresJournal({ connectionString, name: newName() })
      await expect(
        Store.open(temporaryFolder(), { journal, journalTimeoutMs: 1000 }),
      ).rejects.toThrow(/sslrootcert=FILE(?!.*credentials)/)
    },
  )

  test('numbers go beyond 2^31, and much is pruned in steps', async () => {
    const name = newName()
    const journal = open(name)
    await journal.last()
    const n = 2 ** 32
    const rows =
      "INSERT INTO tetralog_journal SELECT $1, n, $2, '' FROM generate_series($3::bigint - 700, $3) n"
    await postgres.query(rows, [name, hash(itemOf(n)), n])
    expect(await putNext(journal, n + 1)).toBe(true)
    await journal.prune(n)
    expect([await journal.last(), await numbers(journal)]).toEqual([n + 1, [n, n + 1]])
  })

  test('a role that cannot make the table uses one that is there, with the password as an option', async () => {
    await postgres.query(
      "DROP TABLE IF EXISTS tetralog_journal; CREATE ROLE plain LOGIN PASSWORD 'p'; REVOKE CREATE ON SCHEMA public FROM public",
    )
    const journal = as('plain', newName(), { password: () => 'p' })
    await expect(journal.last()).rejects.toThrow(/could not be created: permission denied/)
    await open(newName()).last()
    await postgres.query('GRANT SELECT, INSERT, UPDATE, DELETE ON tetralog_journal TO plain')
    await (await fill(journal, 2)).prune(2)
    expect(await numbers(journal)).toEqual([2])
  })

  test('a put needs the standby, which is found when it has taken over', {
    tags: 'slow',
    timeout: 120_000,
  }, async () => {
    const pair = await startPostgres({ standby: true, settings: { synchronous_commit: 'off' } })
    onTestFinished(() => pair.stop(), 60_000)
    const node = () =>
      kept(postgresJournal({ connectionString: pair.connectionString, name: 'shop' }))
    const journal = await fill(node(), 2)

    pair.standby?.freeze()
    const put = putNext(journal, 3).catch((error) => error)
    const cancel =
      "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
    await vi.waitFor(async () => expect(await pair.query(cancel)).toHaveLength(1), 20_000)
    expect(await put).toMatchObject({
      written: 'unknown',
      message: expect.stringMatching(/warned|no answer/),
    })
    pair.standby?.thaw()
    expect(await eventually(() => putNext(journal, 4))).toBe(true)

    await pair.primary.kill()
    await expect(node().last()).rejects.toThrow('it is a standby')
    await pair.promote()
    expect(await eventually(() => putNext(journal, 5))).toBe(true)
    expect(await numbers(journal)).toEqual([1, 2, 3, 4, 5])
  })
})
