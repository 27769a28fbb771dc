// Events and a program's rows commit together, or not at all.

import { execFile } from 'node:child_process'
import { randomBytes, randomUUID } from 'node:crypto'
import { promisify } from 'node:util'
import pg from 'pg'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { z } from 'zod'
import { type Fold, generateKey, type TransactionFunction } from '../../index.js'
import { postgresJournal } from '../../src/cluster/journals/postgres.js'
import { hasPooler, hasPostgres, startPooler } from '../helpers/journal-servers.js'
import { memoryStore, openStore, temporaryFolder } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { hasTools, toolModule } from '../helpers/tools.js'
import { connected } from '../remote/processes.js'
import { blocks } from '../server/documented.js'
import { served, TOKENS, tokensFile } from '../server/servers.js'
import { MemoryJournal } from './memory-journal.js'
import { clusterOf, failureOf, gate, nodeOf } from './nodes.js'
import {
  appendWithRow,
  Database,
  entitiesOf,
  event,
  insert,
  poolAt,
  withPostgres,
} from './with-rows.js'

const WALLET: Fold<number> = {
  initial: () => 0,
  apply: (cents, { payload }) => cents + Object(payload).cents,
}
const REFUSED = { code: 'ERR_INVALID_ARGUMENT', argument: 'options.transaction', written: false }
const refused = (advice: string) => ({ ...REFUSED, message: expect.stringContaining(advice) })
const times = <T>(length: number, call: (n: number) => Promise<T>) =>
  Promise.all(Array.from({ length }, (_, n) => call(n)))

test('a store that is not a node on PostgreSQL refuses, before any function runs', async () => {
  const [transaction, decide] = [vi.fn(), vi.fn()]
  const memory = await memoryStore()
  const { url } = await served({ store: memory, tokens: tokensFile() })
  const client = await connected(url, { token: TOKENS.admin })
  for (const store of [memory, client, (await nodeOf(new MemoryJournal())).store]) {
    const advice = refused('postgresJournal(')
    await expect(store.append(event('a'), { transaction })).rejects.toMatchObject(advice)
    await expect(store.execute(WALLET, 'a', decide, { transaction })).rejects.toMatchObject(advice)
  }
  expect(() => memory.appendSync(event('a'), { transaction } as never)).toThrow('await append()')
  await expect(memory.append(event('a'), { transaction: 1 as never })).rejects.toMatchObject(
    refused('must be a function'),
  )
  expect([transaction.mock.calls, decide.mock.calls, await memory.head()]).toEqual([[], [], -1])
})

test.each([
  ['a string', () => 'postgres://user:secret@localhost/shop'],
  ['a single client', () => new pg.Client()],
  ['pipeline', () => new pg.Pool({ pipeline: true } as never)],
])('a pool is refused for %s', (what, poolOf) => {
  const settings = { connectionString: 'postgres://localhost/shop', name: 'shop' }
  expect(() => postgresJournal({ ...settings, pool: poolOf() as never })).toThrow(what)
})

describe.runIf(hasPostgres)('a transaction (needs PostgreSQL)', { tags: 'slow' }, () => {
  const postgres = withPostgres()

  test('commits its rows with its events, and a conflict undoes the rows', async () => {
    const db = await postgres.database()
    const [one, two] = [await db.open(), await db.open()]
    const transaction: TransactionFunction = (sql, events) =>
      events.map(({ entity }) => insert(entity)(sql))
    expect(await one.append([event('a'), event('b')], { transaction })).toMatchObject({ count: 2 })
    await expect(
      two.append(event('a'), { expect: 'none', transaction: insert('x') }),
    ).rejects.toMatchObject({ code: 'ERR_WRONG_EXPECTED_VERSION', written: false })
    await expect(
      two.append(event('c'), { unless: { match: { entity: 'a' } }, transaction }),
    ).rejects.toMatchObject({ code: 'ERR_CONDITION_FAILED' })
    await expect(two.append([], { transaction })).rejects.toMatchObject(refused('one event'))
    expect(await db.agreed(two)).toEqual(['a', 'b'])
    expect(db.pool.idleCount).toBe(db.pool.totalCount)
  })

  test('stores nothing if its function fails, or tries to leave it', async () => {
    const db = await postgres.database()
    const store = await db.open()
    const own = new Error('no')
    const failure = (work: (sql: pg.PoolClient) => unknown) =>
      failureOf(
        store.append(event('a'), {
          transaction: (sql: pg.PoolClient) => insert('a')(sql).then(() => work(sql)),
        }),
      )
    const [thrown] = await Promise.all([
      failure(() => Promise.reject(own)),
      appendWithRow(store, 'beside'),
    ])
    expect(thrown).toBe(own)
    const ignore = () => {}
    const cases: [(sql: pg.PoolClient) => unknown, object][] = [
      [(sql) => sql.query('SELECT 1 / 0').catch(ignore), { code: '22012' }],
      [
        (sql) => void sql.query('SELECT 1').then(() => insert('a')(sql).catch(ignore)),
        { code: '23505' },
      ],
      [(sql) => sql.query('SELECT 1 / 0', ignore), { code: '25P02' }],
      [(sql) => sql.query('SELECT 1', () => sql.query('SELECT 2', ignore)), { code: 'ERR_CLOSED' }],
      [(sql) => sql.query('SET TRANSACTION ISOLATION LEVEL SERIALIZABLE'), { code: '25001' }],
      [(sql) => sql.query('SELECT 1; COMMIT'), refused('COMMIT')],
      [(sql) => sql.query('ROLLBACK').catch(ignore), refused('ROLLBACK')],
      [() => store.append(event('nested')), refused('wrote to the store')],
      [() => appendWithRow(store, 'nested'), refused('wrote to the store')],
      [() => store.execute(WALLET, 'nested', () => []), refused('wrote to the store')],
      [() => store.meta.set('nested', 1), refused('wrote to the store')],
      [() => store.delete('beside'), refused('wrote to the store')],
    ]
    for (const [work, error] of cases) expect(await failure(work), `${work}`).toMatchObject(error)

    let kept!: pg.PoolClient
    await store.append(event('b'), {
      async transaction(sql: pg.PoolClient) {
        kept = sql
        expect(await store.load(WALLET, 'beside')).toMatchObject({ version: 0 })
        await sql.query('SAVEPOINT own')
        await insert('beside')(sql).catch(() => sql.query('ROLLBACK TO own'))
        await insert('b')(sql)
      },
    })
    await expect(insert('late')(kept)).rejects.toMatchObject({ code: 'ERR_CLOSED' })
    expect(await db.agreed(store)).toEqual(['b', 'beside'])
  })

  test('checks deferred constraints, also those that are newer than its node', async () => {
    const db = await postgres.database()
    const early = await db.open()
    await appendWithRow(early, 'a')
    await db.pool.query('CREATE TABLE tags (id text UNIQUE DEFERRABLE INITIALLY DEFERRED)')
    const tag = (sql: pg.ClientBase) => sql.query("INSERT INTO tags VALUES ('one')")
    const twice = (sql: pg.PoolClient) => tag(sql).then(() => tag(sql))
    const store = await db.open()
    for (const one of [early, store])
      await expect(one.append(event('b'), { transaction: twice })).rejects.toMatchObject({
        code: '23505',
        table: 'tags',
      })

    // The second check waits for the first transaction, which must be able to commit meanwhile.
    const [tagged, released] = [gate(), gate()]
    const first = store.append(event('c'), {
      transaction: (sql: pg.PoolClient) =>
        Promise.all([insert('c')(sql).then(() => tag(sql).then(tagged.resolve)), released.promise]),
    })
    await tagged.promise
    const second = failureOf(store.append(event('d'), { transaction: tag }))
    await expect.poll(() => db.values('SELECT 1 FROM pg_locks WHERE NOT granted')).toHaveLength(1)
    released.resolve()
    await first
    expect(await second).toMatchObject({ code: '23505' })
    expect(await db.agreed(store)).toEqual(['a', 'c'])
  })

  test('of a command over several entities has all its events, or none', async () => {
    const db = await postgres.database()
    const [one, two] = [await db.open(), await db.open()]
    const send = (store: typeof one, transaction: TransactionFunction) =>
      store.execute(
        { from: [WALLET, 'a'], to: [WALLET, 'b'] },
        () => ({ from: event('a', { cents: -1 }), to: event('b', { cents: 1 }) }),
        { transaction },
      )
    const seen: string[][] = []
    const both: TransactionFunction = async (sql, events) => {
      seen.push(events.map(({ entity }) => entity))
      for (const { entity } of events) await insert(entity)(sql)
    }
    expect((await send(one, both)).states).toEqual({ from: -1, to: 1 })
    expect(seen).toEqual([['a', 'b']])
    await expect(send(two, both)).rejects.toMatchObject({ code: '23505' })
    expect(await db.agreed(two)).toEqual(['a', 'b'])
  })

  test('that is repeated gets its receipt, although its rows would collide or count twice', async () => {
    const db = await postgres.database()
    const [one, two] = [await db.open(), await db.open()]
    const [first, id] = [{ ...event('a', { cents: 0 }), id: randomUUID() }, randomUUID()]
    const add: TransactionFunction = (sql) => sql.query('UPDATE rows SET cents = cents + 1')
    await one.append(first, { transaction: insert('a') })
    for (const transaction of [insert('a'), add])
      expect(await two.append(first, { transaction })).toMatchObject({ duplicate: true })
    for (const store of [one, two])
      await store.execute(WALLET, 'a', () => event('a', { cents: 1 }), { id, transaction: add })

    const consumer = await one.consume(
      'bonus',
      { entity: 'a' },
      async (_, { append, execute, attempt }) => {
        await append(event('log'), { transaction: add })
        await execute(WALLET, 'bonus', () => event('bonus', { cents: 1 }), { transaction: add })
        if (attempt === 1) throw new Error('once more')
      },
      { from: 'start', retryDelayMs: [1, 1], onRetry() {} },
    )
    await consumer.upTo()
    expect(await db.values('SELECT cents FROM rows')).toEqual([1 + 2 * 2])
    expect(await entitiesOf(two)).toEqual(['a', 'a', 'bonus', 'bonus', 'log', 'log'])
  })

  test('of racing commands on two nodes spends each cent once', async () => {
    const db = await postgres.database()
    const [one, two] = [await db.open(), await db.open()]
    await one.append(event('a', { cents: 100 }), {
      transaction: (sql) => sql.query("INSERT INTO rows VALUES ('a', 100)"),
    })
    const transaction: TransactionFunction = (sql, [first]) =>
      sql.query('UPDATE rows SET cents = cents + $1', [Object(first?.payload).cents])
    const spend = (cents: number) => (cents >= 10 ? event('a', { cents: -10 }) : [])
    const results = await times(30, (n) =>
      (n % 2 ? one : two).execute(WALLET, 'a', spend, { transaction }),
    )
    expect(results.filter(({ receipt }) => receipt)).toHaveLength(10)
    expect(await db.values('SELECT cents FROM rows')).toEqual([0])
  })

  test('runs its function once, however many races it loses, and is never forwarded', async () => {
    const db = await postgres.database()
    const linked = async () => {
      const relay = await relayTo(undefined)
      const store = await db.open({ link: { url: relay.url, token: TOKENS.admin } })
      relay.target = (await served({ store, host: '127.0.0.1', tokens: tokensFile() })).port
      return store
    }
    const [one, two] = [await linked(), await linked()]
    const forwarded = vi.spyOn(clusterOf(one), 'validate')
    const plain = new Set<string>()
    const appendPlain = (store: typeof one, id = randomUUID()) =>
      store.append(event(id)).then(() => plain.add(id))
    while (forwarded.mock.calls.length === 0) {
      await appendPlain(one)
      await two.sync()
      await appendPlain(two)
    }
    let calls = 0
    await times(100, (n) => {
      const [store, id] = [n % 2 ? one : two, `e${n}`]
      const transaction: TransactionFunction = (sql) => insert(id)(sql).then(() => calls++)
      return store.append(event(id), { transaction }).then(() => appendPlain(store))
    })
    expect(calls).toBe(100)
    expect((await entitiesOf(one)).filter((id) => !plain.has(id))).toEqual(await db.rows())
  })

  test('holds up no other write while its function runs, or waits for a row', async () => {
    const db = await postgres.database()
    const [one, two] = [await db.open(), await db.open()]
    const [inserted, released] = [gate(), gate()]
    const slow = one.append(event('a'), {
      transaction: (sql) =>
        Promise.all([insert('a')(sql).then(inserted.resolve), released.promise]),
    })
    await inserted.promise
    const waiting = failureOf(two.append(event('b'), { transaction: insert('a') }))
    await expect.poll(() => db.values('SELECT 1 FROM pg_locks WHERE NOT granted')).toHaveLength(1)
    for (const [n, store] of [one, two].entries())
      await Promise.all([store.meta.set('n', n), appendWithRow(store, `t${n}`)])
    released.resolve()
    await slow
    expect(await waiting).toMatchObject({ code: '23505' })
    expect(await db.agreed(one)).toEqual(['a', 't0', 't1'])
  })

  test('works with schemas and encryption', async () => {
    const db = await postgres.database()
    const store = await db.open({
      schemas: { noted: z.object({ name: z.string() }) },
      encryption: {
        keys: generateKey(),
        personal: { noted: { subject: 'entity' } } as never,
      },
    })
    const append = (id: string, name: unknown) =>
      store.append(event(id, { name }), { transaction: insert(id) })
    await Promise.all([append('ada', 'Ada Lovelace'), append('bob', 'Bob')])
    await expect(append('eve', 1)).rejects.toMatchObject({ code: 'ERR_INVALID_ARGUMENT' })
    expect(await store.latest('ada')).toMatchObject({
      subject: 'ada',
      payload: { name: 'Ada Lovelace' },
    })
    expect(await db.agreed(store)).toEqual(['ada', 'bob'])
  })

  test('of several entries, one that is aborted, and one during close() leave both or neither', async () => {
    const db = await postgres.database()
    const store = await db.open()
    const large = event('large', { text: randomBytes(1_500_000).toString('base64') })
    await expect(store.append(large, { transaction: () => Promise.reject(1) })).rejects.toBe(1)
    await store.append(large, { transaction: insert('large') })

    const controller = new AbortController()
    const hanging = store.append(event('hanging'), {
      signal: controller.signal,
      transaction: (sql) =>
        insert('hanging')(sql).then(() => new Promise(() => controller.abort())),
    })
    await expect(hanging).rejects.toMatchObject({ code: 'ERR_ABORTED', written: false })

    const notWritten: string[] = []
    await times(60, (n) =>
      appendWithRow(store, `e${n}`, AbortSignal.timeout(1 + 2 * n)).catch((error) => {
        expect(error.code).toBe('ERR_ABORTED')
        if (error.written === false) notWritten.push(`e${n}`)
      }),
    )
    await Promise.all([times(5, (n) => appendWithRow(store, `closing${n}`)), store.close()])
    const rows = await db.agreed(await db.open())
    expect(rows).toEqual(expect.arrayContaining(['large', 'closing4']))
    expect(rows.filter((id) => notWritten.includes(id) || id === 'hanging')).toEqual([])
  })

  test("is independent of its connection's role, search path and prepared statements", async () => {
    const db = await postgres.database()
    await db.pool.query('CREATE ROLE tenant; GRANT INSERT ON rows TO tenant')
    const pool = poolAt(db.url, { max: 1, options: '-c search_path=pg_catalog' })
    const store = await db.open({ pool })
    const asTenant = (id: string) => ({
      transaction: (sql: pg.PoolClient) =>
        sql.query(`SET LOCAL ROLE tenant; INSERT INTO public.rows VALUES ('${id}')`),
    })
    for (const id of ['a', 'b', 'c']) await store.append(event(id), asTenant(id))
    await pool.query('DISCARD ALL')
    await store.append(event('d'), asTenant('d'))

    const limited = await db.open({ pool: poolAt(db.url, { options: '-c role=tenant' }) })
    await expect(appendWithRow(limited, 'e')).rejects.toMatchObject(refused('grant it'))
    expect(await db.agreed(store)).toEqual(['a', 'b', 'c', 'd'])
  })

  test('is refused without a pool, with that of another database, and with shared', async () => {
    const [db, other] = [await postgres.database(), await postgres.database()]
    await other.open()
    const journal = postgresJournal({ connectionString: db.url, name: 'shop' })
    const cases = [
      [await openStore(temporaryFolder(), { journal }), 'pass a pg.Pool'],
      [await db.open({ pool: other.pool }), 'another server or database'],
      [await db.open({ shared: true }), 'without shared'],
    ] as const
    for (const [store, advice] of cases)
      await expect(appendWithRow(store, 'a')).rejects.toMatchObject(refused(advice))
    expect([await db.agreed(cases[0][0]), await other.rows()]).toEqual([[], []])
  })

  test('times out if its pool has no free connection', async () => {
    const db = await postgres.database()
    const pool = poolAt(db.url, { max: 1 })
    const store = await db.open({ pool, journalTimeoutMs: 1000 })
    const held = await pool.connect()
    const error = await failureOf(appendWithRow(store, 'a'))
    held.release()
    expect(error).toMatchObject({ code: 'ERR_JOURNAL', written: false, retryable: true })
    expect(await pool.query('SELECT now() = statement_timestamp() AS fresh')).toMatchObject({
      rows: [{ fresh: true }],
    })
  })

  test('of the guide prints what the guide says', async () => {
    const program = blocks('guides/transactions.md', 'js')
    const { stdout } = await promisify(execFile)(
      process.execPath,
      ['--input-type=module', '-e', program],
      { env: { ...process.env, NO_COLOR: '1', DATABASE_URL: (await postgres.database()).url } },
    )
    expect(stdout.trim()).toBe(/console.log.* \/\/ (.*)/.exec(program)?.[1])
  })

  test.runIf(hasPooler)(
    "works through PgBouncer, unless it shares the journal's connections (needs pgbouncer)",
    async () => {
      const pooler = await startPooler(postgres.server(), 3)
      onTestFinished(() => pooler.server.stop())
      const db = await Database.at(postgres.server().connectionString)
      const url = pooler.connectionString
      const [one, two] = [
        await db.open({ pool: poolAt(url) }),
        await db.open({ pool: poolAt(url) }),
      ]
      // There are more callers than server connections.
      await times(40, (n) => appendWithRow(n % 2 ? one : two, `e${n}`))
      const sharing = await db.open({ url, pool: poolAt(url) })
      await expect(appendWithRow(sharing, 's')).rejects.toMatchObject(refused('deadlock'))
      await appendWithRow(await db.open({ url }), 'direct')
      expect(await db.agreed(one)).toHaveLength(41)
    },
  )

  test.runIf(hasTools)('runs Kysely and Drizzle (needs __test__/tools)', async () => {
    const { Kysely, PostgresDialect } = await import(toolModule('kysely'))
    const { drizzle } = await import(toolModule('drizzle-orm/node-postgres'))
    const { pgTable, text } = await import(toolModule('drizzle-orm/pg-core'))
    const db = await postgres.database()
    const store = await db.open()
    const table = pgTable('rows', { id: text('id') })
    const kysely = (sql: unknown) =>
      new Kysely({ dialect: new PostgresDialect({ pool: { connect: async () => sql } }) })
    type Builder = ReturnType<typeof kysely>
    const ways: Record<string, (sql: unknown, id: string) => unknown> = {
      drizzle: (client, id) => [drizzle({ client }).insert(table).values({ id })],
      'drizzle-nested': (client, id) =>
        drizzle({ client }).transaction((tx: Builder) => tx.insert(table).values({ id })),
      kysely: (sql, id) => kysely(sql).insertInto('rows').values({ id }).execute(),
      'kysely-nested': (sql, id) =>
        kysely(sql)
          .transaction()
          .execute((tx: Builder) => tx.insertInto('rows').values({ id }).execute()),
    }
    for (const [name, way] of Object.entries(ways)) {
      await store.append(event(name), { transaction: (sql) => way(sql, name) })
      await expect(
        store.append(event('x'), { expect: 5, transaction: (sql) => way(sql, 'x') }),
      ).rejects.toMatchObject({ code: 'ERR_WRONG_EXPECTED_VERSION' })
    }
    const unsent = (sql: unknown) => kysely(sql).insertInto('rows').values({ id: 'x' })
    await expect(store.append(event('x'), { transaction: unsent })).rejects.toMatchObject(
      refused('execute()'),
    )
    expect(await db.agreed(store)).toEqual(Object.keys(ways))
  })
})
