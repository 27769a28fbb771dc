// Every process projects into one SQL database, with an `apply` that fails and leaves statements behind.
import { createRequire } from 'node:module'
import type { RecordedEvent, Store } from '../../../index.js'
import { projectInto, type SqlAdapter, type SqlProjection } from '../../../src/sql/index.js'
import type { Mode } from '../machines.js'
import { between, chance, pick, spread } from '../random.js'
import { fail, type Process, sim, sleep } from '../scheduler.js'
import { World } from '../world.js'

const MATCH = { fact: 'counted' }

interface Connection {
  query(text: string): Promise<Record<string, unknown>[]>
}

/** SQLite as a server with one lock. As on a pooled connection, nothing here stops a late statement. */
function databaseOf(world: World): SqlAdapter<Connection> & { close(): void } {
  const sqlite: typeof import('node-sqlite3-wasm') = createRequire(`${process.cwd()}/`)(
    'node-sqlite3-wasm',
  )
  const database = new sqlite.Database()
  const losses = pick([0, 0.05])
  let holder: Process | undefined

  async function query(text: string) {
    await sleep(spread(0.1, 5))
    return database.all(text)
  }

  function rollBack(): void {
    if (database.inTransaction) database.exec('ROLLBACK')
  }

  function mayDisconnect(): void {
    if (world.isBusy && chance(losses)) throw new Error('Connection terminated')
  }

  return {
    query: (sql, text) => sql.query(text),
    async transaction(work) {
      while (holder?.isAlive) await sleep(spread(5, 100))
      rollBack()
      holder = sim.current
      try {
        database.exec('BEGIN')
        await work({ query })
        mayDisconnect()
        await query('COMMIT')
        mayDisconnect()
      } finally {
        rollBack()
        holder = undefined
      }
    },
    close: () => database.close(),
  }
}

export async function tables(mode: Mode): Promise<void> {
  const world = new World(mode)
  const database = databaseOf(world)
  const failures = pick([0.02, 0.2])

  function apply(sql: Connection, { position }: RecordedEvent): unknown {
    const insert = () => sql.query(`INSERT INTO applied VALUES (${position})`)
    if (chance(0.3)) return void sql.query('SELECT 1').then(insert)
    async function mayFail(): Promise<void> {
      await sleep(spread(0.1, 10))
      if (!world.isBusy || !chance(failures)) return
      if (chance(0.5)) throw new Error('planned')
      await sql.query(pick(['ROLLBACK', 'DELETE FROM tetralog_projections']))
    }
    return Promise.all([sleep(spread(0.1, 50)).then(insert), mayFail()])
  }

  // Each process has an adapter of its own, so that no promise passes between them.
  const start = (store: Store) =>
    projectInto(
      store,
      { ...database },
      {
        name: 'applied',
        match: MATCH,
        reset: (sql) => sql.query('CREATE TABLE applied (position int)'),
        apply,
        onRetry() {},
      },
    )

  async function compare(store: Store, asOf: number): Promise<void> {
    const wanted = (await store.query(MATCH, { asOf }).toArray()).map(({ position }) => position)
    await database.transaction(async (sql) => {
      const rows = await sql.query(
        `SELECT position FROM applied WHERE position <= ${asOf} ORDER BY rowid`,
      )
      const found = rows.map(({ position }) => position).join()
      if (found !== wanted.join()) fail('a table differs from its events', `${found} for ${wanted}`)
    })
  }

  function program(store: Store): void {
    let projection: SqlProjection | undefined
    async function readOwnWrite(): Promise<void> {
      projection ??= await start(store)
      const events = Array.from({ length: between(1, 4) }, () => ({
        entity: 'e',
        fact: pick(['counted', 'counted', 'other']),
      }))
      const receipt = await store.append(events)
      await projection.upTo(receipt)
      await compare(store, receipt.lastPosition)
    }
    world.repeat(200, () =>
      world.attempt('write', readOwnWrite, ({ message }) => message === 'Connection terminated'),
    )
  }

  await world.run(program, 4000)
  await world.check('catch up', async (store) => {
    await store.sync()
    const head = await store.head()
    await (await start(store)).upTo(head)
    await compare(store, head)
  })
  database.close()
}
