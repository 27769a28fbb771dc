// What projectInto() refuses, and what stops it.
import { AsyncLocalStorage } from 'node:async_hooks'
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import sqlite from 'node-sqlite3-wasm'
import { expect, test } from 'vitest'
import type { RecordedEvent } from '../../index.js'
import { misuse } from '../../src/sql/misuse.js'
import { isOutage } from '../../src/sql/outages.js'
import { TransactionControl } from '../../src/sql/statements/transaction-control.js'
import { gate } from '../cluster/nodes.js'
import { rejectedArgument } from '../helpers/refusals.js'
import { eventsOf, memoryStore, temporaryFolder } from '../helpers/stores.js'
import { warningsOf } from '../helpers/warnings.js'
import { counting, countSql, countsIn, memoryDatabase } from './databases.js'

const STOPPED = 'TETRALOG_HANDLER_FAILED'
type Work = (sql: sqlite.Database) => Promise<void>
const query = async (sql: sqlite.Database, text: string) => sql.all(text)

test.each([
  "INSERT INTO t VALUES ('; ROLLBACK', E'\\'; END')",
  'SELECT CASE WHEN a THEN 1\nEND -- ; ROLLBACK',
  'DO $x$ BEGIN PERFORM 1; END $x$',
  'CREATE TRIGGER t AFTER INSERT ON a BEGIN SELECT 1; SELECT 2; END; SELECT 3',
  'CREATE FUNCTION f() RETURNS int BEGIN ATOMIC SELECT 1; END',
  'ROLLBACK TRANSACTION TO a',
])('%j is sent as it is', (text) =>
  expect(new TransactionControl(false, misuse).checked(text)).toBe(text),
)

test.each([
  'abort',
  'SELECT 1; /* to */ ROLLBACK AND CHAIN; SELECT 2',
  '-- a\nEND',
  { text: 'rollback' },
  'BEGIN; BEGIN',
])('%j is refused', (text) =>
  expect(() => new TransactionControl(false, misuse).checked(text)).toThrow(
    'reset, apply or remove',
  ),
)

/** A part of a Drizzle statement. Its text is a string in Drizzle 1.0, and a list of strings in earlier versions. */
const chunkOf = (kind: string, value: unknown) => ({
  constructor: { [Symbol.for('drizzle:entityKind')]: kind },
  value,
})

test.each([['COMMIT'], [['COMMIT']]])(
  '%j is refused as text from Drizzle, but not as a parameter',
  (value) => {
    const check = (kind: string) => () =>
      new TransactionControl(false, misuse).checked({ queryChunks: [chunkOf(kind, value)] })
    expect(check('StringChunk')).toThrow('reset, apply or remove')
    expect(check('Param')).not.toThrow()
  },
)

test.each([
  ['query_wait_timeout', true],
  ['no more connections allowed (max_client_conn)', true],
  ['bind message supplies 1 parameters, but prepared statement "timeout" requires 2', false],
  ['server connection closed', true],
  ['client_login_timeout (server down)', true],
  ['database configuration changed', true],
  ['admin forced disconnect', true],
  ['bouncer resources exhaustion', true],
  ['SASL authentication failed', false],
  ['unsupported startup parameter: statement_timeout', false],
  ['invalid message format', false],
])('whether %j is an outage: %s', (message, expected) =>
  expect(isOutage(Object.assign(new Error(message), { code: '08P01' }))).toBe(expected),
)

test.each([false, true])(
  'a statement that was prepared once serves later transactions (async: %s)',
  async (isAsync) => {
    const [store, database] = [await memoryStore(), memoryDatabase()]
    let statement: sqlite.Statement | undefined
    let calls = 0
    function count(sql: sqlite.Database): void {
      expect(sql).toBeInstanceOf(sqlite.Database)
      statement ??= sql.prepare(countSql('a'))
      statement.run()
      if (++calls === 2) throw new Error('once')
    }
    const apply = isAsync ? (sql: sqlite.Database) => setImmediate(sql).then(count) : count
    const projection = await counting(store, database, { apply, onRetry() {} })
    for (const _ of [1, 2, 3]) await projection.upTo(await store.append(eventsOf('a', 1)))
    statement?.finalize()
    expect([countsIn(database), calls]).toEqual([{ a: 3 }, 4])
  },
)

test('projections share prepared statements, and a SELECT also works outside them', async () => {
  const [store, database] = [await memoryStore(), memoryDatabase()]
  let statements: sqlite.Statement[] | undefined
  function apply(sql: sqlite.Database): void {
    statements ??= [sql.prepare(countSql('a')), sql.prepare('SELECT events FROM counts')]
    statements[0]?.run()
  }
  const both = await Promise.all(
    ['one', 'two'].map((name) => counting(store, database, { name, apply })),
  )
  const receipt = await store.append(eventsOf('a', 2))
  await Promise.all(both.map((one) => one.upTo(receipt)))
  expect(statements?.[1]?.all()).toEqual([{ events: 4 }])
  for (const statement of statements ?? []) statement.finalize()
})

test('apply can use sql in a callback that has lost its async context', async () => {
  const [store, database] = [await memoryStore(), memoryDatabase()]
  const outside = AsyncLocalStorage.snapshot()
  const apply = async (sql: sqlite.Database) => outside(() => sql.exec(countSql('a')))
  const projection = await counting(store, database, { apply })
  for (const _ of [1, 2]) await projection.upTo(await store.append(eventsOf('a', 1)))
  expect(countsIn(database)).toEqual({ a: 2 })
})

test('prepared statements can begin and end a nested transaction', async () => {
  const [store, database] = [await memoryStore(), memoryDatabase()]
  function apply(sql: sqlite.Database): void {
    for (const text of ['BEGIN', countSql('a'), 'COMMIT', 'BEGIN', countSql('b'), 'ROLLBACK']) {
      const statement = sql.prepare(text)
      statement.run()
      statement.finalize()
    }
  }
  await (await counting(store, database, { apply })).upTo(await store.append(eventsOf('a', 2)))
  expect(countsIn(database)).toEqual({ a: 2 })
})

test('an adapter that does not roll back is refused before its reset', async () => {
  const database = memoryDatabase()
  const adapter = { transaction: (work: Work) => work(database), query }
  await rejectedArgument(
    async () => counting(await memoryStore(), adapter, { reset: expect.unreachable }),
    'database.transaction',
  )
  expect(database.all('SELECT * FROM tetralog_projections')).toEqual([])
})

test('projections take turns on an adapter that has one connection', async () => {
  const [store, database] = [await memoryStore(), memoryDatabase()]
  async function transaction(work: Work): Promise<void> {
    database.exec('BEGIN')
    try {
      await setImmediate(database).then(work)
      database.exec('COMMIT')
    } finally {
      if (database.inTransaction) database.exec('ROLLBACK')
    }
  }
  const adapter = { transaction, query }
  const both = await Promise.all(['one', 'two'].map((name) => counting(store, adapter, { name })))
  const receipt = await store.append(eventsOf('a', 3))
  await Promise.all(both.map((one) => one.upTo(receipt)))
  expect(countsIn(database)).toEqual({ a: 6 })
})

test('another definition with the same name and revision is refused', async () => {
  const [store, database] = [await memoryStore(), memoryDatabase()]
  const match = { entity: ['a', 'b'], fact: 'f' }
  const first = await counting(store, database, { match })
  await rejectedArgument(() => counting(store, database, { match, apply() {} }), 'options.name')
  await first.close()
  await rejectedArgument(
    () => counting(store, database, { match: { entity: { prefix: 'c:' } } }),
    'options.name',
  )
  await counting(store, database, { match: [{ fact: ['f'], entity: ['b', 'a'] }], apply() {} })
  // Databases keep this signature, so a later release has to compute the same one.
  expect(
    String(database.get('SELECT attempt FROM tetralog_projections')?.attempt).slice(0, 22),
  ).toMatchInlineSnapshot(`"e3b0c44298:ae1eca8b0a:"`)
})

test("a write of the program inside the projection's transaction is committed, and stops it", async () => {
  const [store, database] = [await memoryStore(), memoryDatabase()]
  const [entered, goOn] = [gate(), gate()]
  const before = (_: RecordedEvent) => entered.resolve() ?? goOn.promise
  const projection = await counting(store, database, { before })
  const warnings = await warningsOf(STOPPED, async () => {
    await store.append(eventsOf('a', 1))
    await entered.promise
    database.exec(countSql('other'))
    goOn.resolve()
    await expect(projection.stopped).rejects.toMatchObject({ code: 'ERR_INVALID_ARGUMENT' })
  })
  expect(warnings).toEqual([expect.stringContaining('a connection of its own')])
  expect(countsIn(database)).toEqual({ a: 1, other: 1 })
  expect(await store.problems()).toMatchObject([{ code: 'PROJECTION_STOPPED' }])
})

test('a late statement stops the projection, and is a problem until a rebuild', async () => {
  const [store, database] = [await memoryStore(), memoryDatabase()]
  let kept: sqlite.Database | undefined
  const before = (_: RecordedEvent, sql: sqlite.Database) => {
    kept = sql
  }
  const projection = await counting(store, database, { before })
  await projection.upTo(await store.append(eventsOf('a', 1)))
  await warningsOf(STOPPED, async () => {
    expect(() => kept?.exec(countSql('late'))).toThrow('transaction has ended')
    await expect(projection.upTo()).rejects.toThrow('may lack that write')
    await expect(projection.stopped).rejects.toThrow('may lack that write')
  })
  await (await counting(store, database)).close()
  expect(await store.problems()).toMatchObject([{ code: 'PROJECTION_OUTDATED' }])
  await (await counting(store, database, { revision: 2 })).upTo()
  await expect.poll(() => store.problems()).toEqual([])
})

test.each([undefined, true, 'keep'])('the option remove cannot be %s', async (remove) => {
  const start = counting(await memoryStore(), memoryDatabase(), {
    remove,
    reset: expect.unreachable,
  })
  await expect(start).rejects.toMatchObject({
    argument: 'options.remove',
    message: expect.stringContaining('remove: (sql, entity) =>'),
  })
})

test('a SQLite file that cannot roll back is refused, also if only a kill shows it', async () => {
  const store = await memoryStore()
  const database = new sqlite.Database(join(temporaryFolder(), 'tables.db'))
  const start = async () => (await counting(store, database)).close()
  await expect(start()).rejects.toThrow(
    'PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL',
  )
  database.exec('PRAGMA journal_mode = OFF')
  await rejectedArgument(start, 'database')
  database.exec('PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL')
  await start()
  database.close()
})

test('the warning for a returned query says how to run it', async () => {
  const store = await memoryStore()
  let calls = 0
  const apply = () => calls++ === 0 && { toOperationNode() {} }
  const projection = await counting(store, memoryDatabase(), { apply })
  const run = async () => projection.upTo(await store.append(eventsOf('a', 1)))
  expect(await warningsOf('TETRALOG_HANDLER_FAILED', run)).toEqual([
    expect.stringMatching(
      /apply\(\) failed .*0: The projection's reset, apply or remove returned .*execute/,
    ),
  ])
  await expect(projection.upTo(0, { timeoutMs: 1 } as never)).rejects.toThrow(
    'there is only signal',
  )
})

test.each<[string, (queries: unknown[]) => unknown]>([
  ['a list', (queries) => queries],
  ['a nested list', (queries) => [undefined, [queries]]],
  ['a promise of a list', async (queries) => queries],
])('lazy queries are run if apply returns them in %s', async (_, returned) => {
  const [store, database] = [await memoryStore(), memoryDatabase()]
  await store.append([0, 1].map(() => ({ entity: 'e', fact: 'f' })))
  const lazy = (run: () => void) => ({
    // biome-ignore lint/suspicious/noThenProperty: this is how such a driver starts a query
    then: (done: (value: unknown) => void) => done(run()),
  })
  const apply = (sql: typeof database) =>
    returned(['a', 'b'].map((entity) => lazy(() => sql.exec(countSql(entity)))))
  await (await counting(store, database, { apply })).upTo()
  expect(countsIn(database)).toEqual({ a: 2, b: 2 })
})
