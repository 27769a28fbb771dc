// Runs careless forms of `apply` with one driver, and prints each one's rows and failures. This is a process of its own,
// because an unhandled rejection must fail the test.
import { createRequire } from 'node:module'
import { setImmediate as turn } from 'node:timers/promises'
import { Store } from 'tetralog'
import { projectInto } from 'tetralog/sql'

const { driver, builder, address, adapterSource } = JSON.parse(process.argv[2])
const require = createRequire(new URL('../tools/', import.meta.url))
const library = require(driver)
const isPostgres = driver === 'pg'
const native = isPostgres
  ? new library.Pool({ connectionString: address })
  : new (library.DatabaseSync ?? library.Database ?? library)(':memory:')

const adapterOf = (db, sql) =>
  new Function('db', 'sql', `${adapterSource}; return adapter`)(db, sql)
const insertText = (n) => `INSERT INTO lines VALUES (${n})`

async function nestWith(run, sql, work, [begin, commit, rollback]) {
  await run(sql, begin)
  try {
    await work(sql)
    await run(sql, commit)
  } catch (error) {
    await run(sql, rollback)
    throw error
  }
}

/** `prepare` returns a function that inserts a row. */
const BUILDERS = {
  none() {
    const run = (sql, text) => (isPostgres ? sql.query(text) : sql.exec(text))
    return {
      database: native,
      run,
      prepare(sql, n) {
        if (isPostgres) return sql.query.bind(sql, insertText(n))
        const statement = sql.prepare(insertText(n))
        return () => statement.run()
      },
      nest: (sql, work) => nestWith(run, sql, work, ['BEGIN', 'COMMIT', 'ROLLBACK']),
    }
  },
  kysely() {
    const { Kysely, PostgresDialect, SqliteDialect, sql } = require('kysely')
    const dialect = isPostgres
      ? new PostgresDialect({ pool: native })
      : new SqliteDialect({ database: native })
    const run = (trx, text) => sql.raw(text).execute(trx)
    return {
      database: adapterOf(new Kysely({ dialect }), sql),
      run,
      prepare(trx, n) {
        const zero = trx.selectFrom('lines').select(trx.fn.countAll().as('n')).where('n', '<', 0)
        const query = trx.insertInto('lines').values({ n: sql`${zero} + ${n}` })
        return () => query.execute()
      },
      nest: (trx, work) => nestWith(run, trx, work, ['SAVEPOINT a', 'RELEASE a', 'ROLLBACK TO a']),
    }
  },
  drizzle() {
    const { sql, count, lt } = require('drizzle-orm')
    const { drizzle } = require(`drizzle-orm/${isPostgres ? 'node-postgres' : driver}`)
    const { pgTable, sqliteTable, integer } = require(
      `drizzle-orm/${isPostgres ? 'pg' : 'sqlite'}-core`,
    )
    const lines = (pgTable ?? sqliteTable)('lines', { n: integer() })
    const txOf = (given) => (given.insert ? given : drizzle({ client: given }))
    const send = isPostgres ? 'execute' : 'run'
    return {
      database: adapterSource ? adapterOf(drizzle({ client: native }), sql) : native,
      run: (tx, text) => txOf(tx)[send](sql.raw(text)),
      prepare(given, n) {
        const tx = txOf(given)
        const none = tx.select().from(lines).where(lt(lines.n, 0)).as('none')
        const zero = tx.select({ n: count(none.n) }).from(none)
        const query = tx.insert(lines).values({ n: sql`${zero} + ${n}` })
        return () => query[send]()
      },
      nest: async (tx, work) => txOf(tx).transaction(work),
    }
  },
}

const { database, run, prepare, nest } = BUILDERS[builder]()
const insert = (sql, n) => prepare(sql, n)()
const after = (result, next) => (result?.then ? result.then(next) : next())
const swallowed = async (work) => {
  try {
    await work()
  } catch {}
}
function fail() {
  throw new Error('planned')
}

let kept
let release

/** Each is to leave one row with `n`. `isFirst` is true in the first attempt at the second event. */
const FORMS = {
  async 'Promise.all'(sql, n, isFirst) {
    const line = async () => {
      await run(sql, 'SELECT 1')
      await turn()
      await insert(sql, n)
    }
    await Promise.all([line(), isFirst && Promise.reject(new Error('planned'))])
  },
  unawaited(sql, n, isFirst) {
    insert(sql, n)
    if (isFirst) fail()
  },
  'unawaited chain'(sql, n) {
    after(run(sql, 'SELECT 1'), () => after(run(sql, 'SELECT 2'), () => insert(sql, n)))
  },
  'list of promises': (sql, n) => [turn().then(() => insert(sql, n))],
  async 'used during the retry'(sql, n, isFirst) {
    if (isFirst) {
      const late = [prepare(sql, n), () => insert(sql, n)]
      const released = new Promise((resolve) => {
        release = resolve
      })
      kept = released.then(() => Promise.all(late.map(swallowed)))
      fail()
    }
    release?.()
    await kept
    await insert(sql, n)
  },
  'used after the commit'(sql, n) {
    kept = prepare(sql, n)
    return kept()
  },
  async 'swallowed error'(sql, n, isFirst) {
    if (isFirst)
      await swallowed(() =>
        run(sql, `INSERT ${isPostgres ? '' : 'OR ROLLBACK'} INTO lines VALUES (NULL)`),
      )
    await swallowed(() => insert(sql, n))
  },
  async 'queued behind an error'(sql, n, isFirst) {
    const failing = `INSERT ${isPostgres ? '' : 'OR ROLLBACK'} INTO lines VALUES (NULL)`
    const calls = [() => isFirst && run(sql, failing), () => insert(sql, n)]
    await Promise.all(calls.map(async (call) => call()))
  },
  ...Object.fromEntries(
    [
      'ROLLBACK',
      'COMMIT',
      'DELETE FROM tetralog_projections',
      'DROP TABLE tetralog_projections',
    ].map((text) => [
      text,
      async (sql, n, isFirst) => {
        await Promise.all([
          isFirst && swallowed(() => run(sql, text)),
          swallowed(() => insert(sql, n)),
        ])
      },
    ]),
  ),
  async nested(sql, n, isFirst) {
    await swallowed(() => nest(sql, (inner) => after(insert(inner, n), fail)))
    await nest(sql, (inner) => insert(inner, n))
    if (isFirst) fail()
  },
  /** This is called for each event of a batch, so the statements of the others are under way when it fails. */
  batch: (sql, n, isFirst) => [insert(sql, n), isFirst && fail()],
  ...(adapterSource && {
    unsent: (sql, n, isFirst) => (!isFirst || prepare(sql, n)) && insert(sql, n),
  }),
  ...(builder === 'kysely' && {
    async 'unsent table'(trx, n, isFirst) {
      if (isFirst) await trx.schema.createTable('other').addColumn('a', 'text')
      await insert(trx, n)
    },
    'unsent in a schema': (trx, n, isFirst) =>
      (!isFirst || trx.withSchema('a').schema.dropTable('b')) && insert(trx, n),
    async 'shared builders'(trx, n) {
      trx.updateTable('lines').where('n', '=', n)
      trx.insertInto('lines')
      trx.schema.alterTable('lines')
      await insert(trx, n)
    },
    async 'unsent from a shared builder'(trx, n, isFirst) {
      const update = trx.updateTable('lines')
      if (isFirst) update.set({ n })
      await insert(trx, n)
    },
    async 'schema changes'(trx, n) {
      await trx.schema.createTable('other').addColumn('a', 'text').execute()
      await trx.executeQuery(trx.schema.alterTable('other').addColumn('b', 'text').compile())
      await trx.schema.dropTable('other').execute()
      await insert(trx, n)
    },
  }),
}

let outcome
process.on('warning', ({ code }) => code === 'TETRALOG_HANDLER_FAILED' && outcome.stops++)
const outcomes = {}
const store = await Store.memory()
const receipt = await store.append([0, 1, 2].map(() => ({ entity: 'e', fact: 'f' })))
for (const [revision, [name, form]] of Object.entries(FORMS).entries()) {
  outcome = { failures: 0, stops: 0 }
  const apply = (sql, { position }) => form(sql, position, position === 1 && outcome.failures === 0)
  const applyBatch = (sql, events) => events.map((event) => apply(sql, event))
  const projection = await projectInto(store, database, {
    name: 'lines',
    revision,
    reset: (sql) =>
      after(run(sql, 'DROP TABLE IF EXISTS lines'), () =>
        run(sql, 'CREATE TABLE lines (n int NOT NULL)'),
      ),
    ...(name === 'batch' ? { applyBatch } : { apply }),
    remove: 'never',
    onRetry({ error, event }) {
      if (++outcome.failures > 1 || (name === 'batch' && event?.position !== 1)) throw error
    },
  })
  await projection.upTo(receipt)
  if (name === 'used after the commit')
    await Promise.allSettled([swallowed(kept), projection.stopped])
  await projection.close()
  await turn()
  const select = 'SELECT n FROM lines ORDER BY n'
  const rows = isPostgres ? (await native.query(select)).rows : native.prepare(select).all()
  outcomes[name] = { ...outcome, rows: rows.map(({ n }) => n).join() }
}
await store.close()
await native.end?.()
console.log(JSON.stringify(outcomes))
