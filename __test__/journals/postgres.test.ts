import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { postgresJournal } from '../../src/journals/postgres.js'
import {
  eventually,
  hasPostgres,
  PASSWORD,
  type Postgres,
  startPostgres,
  USER,
} from '../helpers/journal-servers.js'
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

test.each<[unknown, string]>([
  [undefined, 'settings'],
  ['postgres://u:secret@h/db', 'settings'],
  [{ name: 'a' }, 'settings.connectionString'],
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
    postgres = await startPostgres()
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
    await expect(journal.last()).rejects.toThrow(/could not be made: permission denied/)
    await open(newName()).last()
    await postgres.query('GRANT SELECT, INSERT, UPDATE, DELETE ON tetralog_journal TO plain')
    await (await fill(journal, 2)).prune(2)
    expect(await numbers(journal)).toEqual([2])
  })

  test('a put needs the standby, which is found when it has taken over', async () => {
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
  }, 120_000)
})
