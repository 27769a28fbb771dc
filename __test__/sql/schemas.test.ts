import pg from 'pg'
import { afterAll, beforeAll, beforeEach, describe, expect, test, vi } from 'vitest'
import type { SqlFailure } from '../../src/sql/index.js'
import { gate } from '../cluster/nodes.js'
import { atEnd } from '../helpers/cleanup.js'
import { hasPostgres, type Postgres, startPostgres } from '../helpers/journal-servers.js'
import { rejectedArgument } from '../helpers/refusals.js'
import { eventsOf, memoryStore } from '../helpers/stores.js'
import { warningsOf } from '../helpers/warnings.js'
import { counting, countSql, countsOf, RESET } from './databases.js'

const soon = (check: () => unknown) => vi.waitFor(check, { timeout: 60_000 })

describe.runIf(hasPostgres)('PostgreSQL', { timeout: 90_000 }, () => {
  let postgres: Postgres
  beforeAll(async () => {
    postgres = await startPostgres({ settings: { fsync: 'off' } })
  }, 90_000)
  afterAll(() => postgres.stop())
  beforeEach(async () => {
    await postgres.query(
      'DROP SCHEMA IF EXISTS public, north, "South" CASCADE; CREATE SCHEMA public; CREATE SCHEMA north; CREATE SCHEMA "South"',
    )
  })

  const counts = async (schema = 'public') =>
    countsOf(await postgres.query(`SELECT * FROM ${schema}.counts`))
  const configOf = (path: string) => ({
    connectionString: postgres.connectionString,
    options: `-c search_path=${path}`,
    max: 1,
  })

  function poolOf(path = 'public'): pg.Pool {
    const pool = new pg.Pool(configOf(path))
    atEnd(() => pool.on('error', () => {}).end())
    return pool
  }

  test("each tenant's schema has its own checkpoint", async () => {
    const store = await memoryStore()
    await store.append([...eventsOf('a', 1), ...eventsOf('b', 2)])
    await counting(store, poolOf(), { name: 'other', reset() {}, apply() {} })
    await (await counting(store, poolOf('north,public'), { match: { entity: 'a' } })).upTo()
    await (await counting(store, poolOf('"South",public'), { match: { entity: 'b' } })).upTo()
    expect([await counts('north'), await counts('"South"')]).toEqual([{ a: 1 }, { b: 2 }])
  })

  test("another schema's checkpoint is neither shared nor hidden", async () => {
    const store = await memoryStore()
    await counting(store, poolOf())
    await rejectedArgument(() => counting(store, poolOf('north,public')), 'options.name')
  })

  test('a projection whose reset creates its schema continues after a restart', async () => {
    const store = await memoryStore()
    const reset = (sql: pg.PoolClient) => sql.query(`CREATE SCHEMA east; ${RESET}`)
    for (const path of ['east,public', '"east",public']) {
      await using projection = await counting(store, poolOf(path), { reset })
      await projection.upTo(await store.append(eventsOf('a', 1)))
    }
    expect(await counts('east')).toEqual({ a: 2 })
  })

  test('a search path that apply sets misleads neither the checkpoint nor the pool', async () => {
    const [store, pool] = [await memoryStore(), poolOf()]
    const within = (text: string) => (sql: pg.PoolClient) =>
      sql.query(`SET search_path = north; ${text}`)
    const projection = await counting(store, pool, {
      reset: within(RESET),
      apply: within(countSql('a')),
    })
    for (const _ of [1, 2]) await projection.upTo(await store.append(eventsOf('a', 1)))
    expect([await counts('north'), (await pool.query('SHOW search_path')).rows]).toEqual([
      { a: 2 },
      [{ search_path: 'public' }],
    ])
  })

  test.each([
    ['TRUNCATE counts, tetralog_projections', 'leave that table'],
    ['DROP SCHEMA public CASCADE', 'leave that table'],
    ['DROP SCHEMA public CASCADE; CREATE SCHEMA public', 'leave that table'],
    ['ROLLBACK; TRUNCATE counts', 'ran ROLLBACK'],
    ['BEGIN; TRUNCATE counts; COMMIT; SELECT 1 / 0', 'division by zero'],
    [{ text: 'INSERT INTO counts VALUES ($1, $2)', values: ['b'] }, 'bind message'],
  ])('a reset with %j rejects, and changes nothing', async (statement, message) => {
    const store = await memoryStore()
    const first = await counting(store, poolOf())
    await first.upTo(await store.append(eventsOf('a', 1)))
    const reset = (sql: pg.PoolClient) => sql.query(statement)
    await expect(counting(store, poolOf(), { revision: 2, reset })).rejects.toThrow(message)
    await first.upTo(await store.append(eventsOf('a', 1)))
    expect(await counts()).toEqual({ a: 2 })
  })

  test('sql identifies its session, also after a failure', async () => {
    const store = await memoryStore()
    const prepared = new WeakSet<object>()
    let calls = 0
    async function apply(sql: pg.PoolClient): Promise<void> {
      if (!prepared.has(sql)) await sql.query(`PREPARE one AS ${countSql('a')}`)
      prepared.add(sql)
      await sql.query('EXECUTE one')
      if (++calls === 2) throw new Error('planned')
    }
    const onRetry = ({ error }: SqlFailure) => expect(error).toMatchObject({ message: 'planned' })
    const projection = await counting(store, poolOf(), { apply, onRetry })
    for (const _ of [1, 2, 3]) await projection.upTo(await store.append(eventsOf('a', 1)))
    expect(await counts()).toEqual({ a: 3 })
  })

  test('a late statement cannot enter the next transaction of its connection', async () => {
    const [store, next] = [await memoryStore(), gate()]
    let late: Promise<unknown> | undefined
    async function apply(sql: pg.PoolClient): Promise<void> {
      if (late) await Promise.allSettled([late, next.resolve()])
      late ??= next.promise.then(() => sql.query(countSql('late')))
    }
    const projection = await counting(store, poolOf(), { apply })
    const warnings = await warningsOf('TETRALOG_HANDLER_FAILED', async () => {
      await projection.upTo(await store.append(eventsOf('a', 1)))
      await store.append(eventsOf('a', 1))
      await expect(projection.stopped).rejects.toThrow('may lack that write')
    })
    await expect(late).rejects.toMatchObject({ code: 'ERR_CLOSED' })
    expect([warnings.length, await counts()]).toEqual([1, {}])
  })

  test('a reset that waits for a lock gives way to readers', { tags: 'slow' }, async () => {
    const store = await memoryStore()
    await (await counting(store, poolOf())).close()
    const dump = await poolOf().connect()
    await dump.query('BEGIN; LOCK counts IN ACCESS SHARE MODE')
    const failures: SqlFailure[] = []
    const starting = counting(store, poolOf(), {
      revision: 2,
      onRetry: (one: SqlFailure) => failures.push(one),
    })
    await soon(async () =>
      expect(await postgres.query('SELECT 1 FROM pg_locks WHERE NOT granted')).not.toEqual([]),
    )
    expect(await counts()).toEqual({})
    dump.release(true)
    await starting
    expect(failures[0]).toMatchObject({ error: { code: '55P03' } })
  })
})
