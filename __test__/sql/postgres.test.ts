// projectInto() with a real PostgreSQL: through PgBouncer and Kysely, and while the database is killed or frozen.
import pg from 'pg'
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import type { RecordedEvent } from '../../index.js'
import type { SqlFailure, SqlProjection } from '../../src/sql/index.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { deafWay, gate, nodeOf } from '../cluster/nodes.js'
import { run } from '../helpers/child.js'
import { atEnd } from '../helpers/cleanup.js'
import {
  hasPooler,
  hasPostgres,
  type Postgres,
  startPooler,
  startPostgres,
} from '../helpers/journal-servers.js'
import { rejectedArgument } from '../helpers/refusals.js'
import { eventsOf, memoryStore, temporaryFolder } from '../helpers/stores.js'
import { shrinkTimeouts } from '../helpers/timeouts.js'
import { hasTools, toolModule } from '../helpers/tools.js'
import { allowWarnings, nextWarning, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { blocks } from '../server/documented.js'
import { eventually } from '../server/servers.js'
import { counting, countSql, countsOf, RESET } from './databases.js'

describe.runIf(hasPostgres)('PostgreSQL', { timeout: 90_000 }, () => {
  let postgres: Postgres
  beforeAll(async () => {
    postgres = await startPostgres()
  }, 90_000)
  afterAll(() => postgres.stop())
  beforeEach(
    async () => void (await postgres.query('DROP TABLE IF EXISTS counts, tetralog_projections')),
  )

  const counts = async () => countsOf(await postgres.query('SELECT * FROM counts'))

  function poolOf(connectionString = postgres.connectionString): pg.Pool {
    const pool = new pg.Pool({ connectionString })
    atEnd(() => pool.on('error', () => {}).end())
    return pool
  }

  test('a projection that gets no connection from its pool says so', async () => {
    shrinkTimeouts({ problemCheck: 20 })
    const store = await memoryStore()
    const pool = new pg.Pool({ connectionString: postgres.connectionString, max: 1 })
    atEnd(() => pool.end())
    const projection = await counting(store, pool)
    const connection = await pool.connect()
    shrinkTimeouts({ longWait: 100 })
    const warning = nextWarning('PROJECTION_FAILING')
    await store.append(eventsOf('a', 1))
    expect(await warning).toContain('free connection')
    const problem = (await store.consumers.get(projection.consumer))?.problem
    expect(await store.problems()).toEqual([
      { code: 'PROJECTION_FAILING', name: projection.consumer, message: problem },
    ])
    connection.release()
    await projection.upTo()
    await expect.poll(() => store.problems()).toEqual([])
    await projection.close()
  })

  test.runIf(hasPooler)('processes that start together through PgBouncer reset once', async () => {
    const pooler = await startPooler(postgres, 2)
    atEnd(() => pooler.server.stop())
    const store = await memoryStore()
    await store.append(eventsOf('a', 700))
    let resets = 0
    const reset = (sql: pg.PoolClient) => sql.query(RESET).then(() => resets++)
    const all = await Promise.all(
      [1, 2, 3, 4].map(() => counting(store, poolOf(pooler.connectionString), { reset })),
    )
    await Promise.all(all.map((one) => one.upTo()))
    expect([await counts(), resets]).toEqual([{ a: 700 }, 1])
    const setting = await pooler.query('SHOW idle_in_transaction_session_timeout')
    expect(setting).toEqual([{ idle_in_transaction_session_timeout: '0' }])
  })

  test("the manual's first program prints its row", async () => {
    const [program = ''] = blocks('guides/sql.md', 'js').split(/^(?=const sales = )/m)
    const source = program.replace(/^import \{ Store.*/m, '').replace("'./shop'", 'process.argv[1]')
    const ended = await run(source, [temporaryFolder()], [], 60_000, {
      DATABASE_URL: postgres.connectionString,
    })
    expect(ended).toMatchObject({
      code: 0,
      stdout: "[ { id: 'order:1', total: 30 } ]\n",
      stderr: '',
    })
  })

  test('a higher revision gets in between the batches of a busy process', {
    tags: 'slow',
  }, async () => {
    allowWarnings('TETRALOG_HANDLER_FAILED')
    const store = await memoryStore()
    await store.append([...eventsOf('a', 20_000), ...eventsOf('b', 2)])
    const old = await counting(store, poolOf())
    await (await counting(store, poolOf(), { revision: 2, match: { entity: 'b' } })).upTo()
    await expect(old.stopped).rejects.toMatchObject({ code: 'ERR_SUPERSEDED' })
    expect(await counts()).toEqual({ b: 2 })
  })

  test('an error that apply swallows does not move the checkpoint', async () => {
    const store = await memoryStore()
    await store.append(eventsOf('a', 1))
    const failures: SqlFailure[] = []
    const apply = (sql: pg.PoolClient, { entity }: RecordedEvent) =>
      sql.query(`${countSql(entity)}; SELECT 1 / ${failures.length}`).catch(() => {})
    await (
      await counting(store, poolOf(), { apply, onRetry: (one: SqlFailure) => failures.push(one) })
    ).upTo()
    expect([await counts(), failures]).toMatchObject([{ a: 1 }, [{ error: { code: '25P02' } }]])
  })

  test('a commit that is refused is reported with its position, after the appends before it', async () => {
    const store = await memoryStore()
    for (const entity of 'abbc') await store.append({ entity, fact: 'f' })
    const { consumer } = await counting(store, poolOf(), {
      reset: (sql: pg.PoolClient) =>
        sql.query('CREATE TABLE counts (entity text UNIQUE INITIALLY DEFERRED, events int)'),
      apply: (sql: pg.PoolClient, { entity }: RecordedEvent) =>
        sql.query('INSERT INTO counts VALUES ($1, 1)', [entity]),
      onRetry() {},
    })
    await eventually(async () =>
      expect((await store.consumers.get(consumer))?.error).toMatch(
        /events from position 2: duplicate key/,
      ),
    )
    expect(await counts()).toEqual({ a: 1, b: 1 })
  })

  test("a transaction takes two round trips besides the program's", async () => {
    const store = await memoryStore()
    const pool = poolOf()
    const sent: string[] = []
    pool.on('connect', (client) => {
      const query = client.query.bind(client) as (text: string) => Promise<unknown>
      Object.assign(client, { query: (text: string) => sent.push(text) && query(text) })
    })
    const projection = await counting(store, pool)
    await projection.upTo(await store.append(eventsOf('a', 1)))
    const own = sent.indexOf(countSql('a'))
    expect(sent.slice(own - 1, own + 2)).toEqual([
      expect.stringMatching(/^BEGIN;.* UPDATE /),
      countSql('a'),
      expect.stringMatching(/UPDATE .*; COMMIT$/),
    ])
    expect(await counts()).toEqual({ a: 1 })
  })

  test('a transaction that has lost its checkpoint is not committed', async () => {
    const store = await memoryStore()
    await store.append(eventsOf('a', 1))
    const failures: SqlFailure[] = []
    const projection = await counting(store, poolOf(), {
      before: (_: RecordedEvent, sql: pg.PoolClient) =>
        failures.length === 0 && sql.query('DELETE FROM tetralog_projections'),
      onRetry: (one: SqlFailure) => failures.push(one),
    })
    await projection.upTo()
    expect([await counts(), failures]).toMatchObject([
      { a: 1 },
      [{ error: { message: expect.stringContaining('removed the checkpoint') } }],
    ])
  })

  test("the manual's batch takes one statement, and its failure names the event", async () => {
    const source = /^const sales = await projectInto\(store, pool.*?^\}\)/ms.exec(
      blocks('guides/sql.md', 'js'),
    )?.[0]
    const start = new Function(
      ...['store', 'pool', 'projectInto'],
      `return (async () => { ${source}; return sales })()`,
    )
    const store = await memoryStore()
    const sold = (entity: string, copies: unknown) => ({
      entity,
      fact: 'sold',
      payload: { copies },
    })
    await store.append([sold('a', 1), sold('b', 2), sold('a', 3), sold('bad', 'many')])
    const failures: SqlFailure[] = []
    const onRetry = (one: SqlFailure) => failures.push(one)
    const sales: SqlProjection = await start(
      store,
      poolOf(),
      (_: unknown, pool: pg.Pool, options: object) =>
        counting(store, pool, { ...options, apply: undefined, onRetry }),
    )
    await eventually(() =>
      expect(failures[0]).toMatchObject({ event: { position: 3 }, error: { code: '22P02' } }),
    )
    await store.delete('bad')
    await sales.upTo()
    expect(await postgres.query('SELECT *, cmin::text FROM sales ORDER BY book')).toEqual([
      { book: 'a', copies: 4, cmin: '1' },
      { book: 'b', copies: 2, cmin: '1' },
    ])
  })

  test('a commit whose answer is lost is not repeated', async () => {
    const store = await memoryStore()
    const pool = poolOf()
    const projection = await counting(store, pool, { onRetry() {} })
    let lost = 0
    pool.on('acquire', (client) => {
      const query = pg.Client.prototype.query.bind(client) as (text: string) => Promise<unknown>
      const lose = () => Promise.reject(Object.assign(new Error('lost'), { code: 'ECONNRESET' }))
      Object.assign(client, {
        query: (text: string) =>
          text.endsWith('COMMIT') && lost++ < 2 ? query(text).then(lose) : query(text),
      })
    })
    for (const _ of [1, 2, 3])
      await projection.upTo((await store.append(eventsOf('a', 1))).position)
    expect([await counts(), lost]).toEqual([{ a: 3 }, 3])
  })

  test('a database that is down is waited for, at the start and in a transaction', {
    tags: 'slow',
  }, async () => {
    const store = await memoryStore()
    await store.append(eventsOf('a', 2))
    const failures: SqlFailure[] = []
    const [entered, goOn] = [gate(), gate()]
    const before = ({ position }: RecordedEvent) =>
      position === 1 && (entered.resolve() ?? goOn.promise)
    await postgres.primary.kill()
    const starting = counting(store, poolOf(), {
      before,
      onRetry: (one: SqlFailure) => failures.push(one),
    })
    await expect(
      counting(store, poolOf(), { signal: AbortSignal.timeout(200) }),
    ).rejects.toMatchObject({ name: 'TimeoutError' })
    expect(failures[0]).toMatchObject({
      event: undefined,
      attempt: 1,
      error: { code: 'ECONNREFUSED' },
    })
    await postgres.primary.start()
    const projection = await starting

    await entered.promise
    await postgres.primary.kill()
    goOn.resolve()
    await eventually(async () =>
      expect(await store.consumers.get(projection.consumer)).toMatchObject({
        paused: true,
        lag: 2,
        error: expect.stringContaining('ECONNREFUSED'),
      }),
    )
    const done = projection.upTo()
    await postgres.primary.start()
    await done
    expect(await counts()).toEqual({ a: 2 })
  })

  test('a frozen database is waited for, and does not hold up close()', {
    tags: 'slow',
  }, async () => {
    const store = await memoryStore()
    const first = await counting(store, poolOf())
    postgres.primary.freeze()
    try {
      await store.append(eventsOf('a', 2))
      await eventually(() => expect(first.live).toBe(false))
      await first.close()
    } finally {
      postgres.primary.thaw()
    }
    await (await counting(store, poolOf())).upTo()
    expect(await counts()).toEqual({ a: 2 })
  })

  test('a wrong password and a single client are refused', async () => {
    const store = await memoryStore()
    const wrong = postgres.connectionString.replace('pw-of', 'not')
    await expect(counting(store, poolOf(wrong))).rejects.toMatchObject({ code: '28P01' })
    await rejectedArgument(() => counting(store, new pg.Client(wrong)), 'database')
  })

  test('on nodes, one works, each reads the writes of the other, and both see its status', {
    tags: 'slow',
  }, async () => {
    allowWarnings(...OUTAGE_WARNINGS)
    const journal = new MemoryJournal()
    const a = await nodeOf(journal)
    const b = await nodeOf(journal, { way: deafWay(journal) })
    const first = await counting(a.store, poolOf(), { match: { entity: 'a' } })
    await first.upTo((await a.store.append(eventsOf('a', 2))).lastPosition)
    // This node has not heard of the events that the tables already have.
    const second = await counting(b.store, poolOf(), { match: { entity: 'a' } })
    await second.upTo(
      (await a.store.append([...eventsOf('a', 1), ...eventsOf('b', 1)])).lastPosition,
    )
    expect([await counts(), first.active, second.active]).toEqual([{ a: 3 }, true, false])
    await eventually(async () => {
      await b.store.sync()
      expect(await b.store.consumers.get(first.consumer)).toMatchObject({
        running: true,
        position: 3,
        lag: 0,
      })
    })
    await a.store.close()
    await second.upTo((await b.store.append(eventsOf('a', 1))).position)
    expect([await counts(), second.active]).toEqual([{ a: 4 }, true])
  })

  test.runIf(hasTools)(
    "the manual's adapter for Kysely commits and rolls back (needs __test__/tools)",
    async () => {
      const { Kysely, PostgresDialect, sql } = await import(toolModule('kysely'))
      const source = /^const adapter = \{.*?^\}/ms.exec(
        blocks('guides/query-builders.md', 'js'),
      )?.[0]
      const db = new Kysely({ dialect: new PostgresDialect({ pool: poolOf() }) })
      const adapter = new Function('db', 'sql', `${source}; return adapter`)(db, sql)
      const store = await memoryStore()
      await store.append(eventsOf('a', 3))
      let failures = 0
      const projection = await counting(store, adapter, {
        reset: (trx: unknown) => sql.raw(RESET).execute(trx),
        apply: (trx: unknown, { entity, position }: RecordedEvent) =>
          sql
            .raw(position === 2 && failures === 0 ? 'SELECT 1 / 0' : countSql(entity))
            .execute(trx),
        onRetry: () => failures++,
      })
      await projection.upTo()
      expect([await counts(), failures]).toEqual([{ a: 3 }, 1])

      const reset = (trx: typeof db) => trx.schema.dropTable('counts')
      await rejectedArgument(() => counting(store, adapter, { name: 'unsent', reset }), 'options')
      const later = async (trx: typeof db) => [reset(trx)]
      await rejectedArgument(
        () => counting(store, adapter, { name: 'unsent', reset: later }),
        'options',
      )
    },
  )
})
