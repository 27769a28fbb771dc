// Every process projects into one SQL database, with an `apply` or `applyBatch` that fails and leaves statements behind.
// Meanwhile events are deleted, redacted, undeleted, erased and compacted, and a rule expires others.
import { createRequire } from 'node:module'
import type { RecordedEvent, Store } from '../../../index.js'
import { projectInto, type SqlAdapter, type SqlProjection } from '../../../src/sql/index.js'
import type { Mode } from '../machines.js'
import { between, chance, pick, spread } from '../random.js'
import { fail, type Process, sim, sleep } from '../scheduler.js'
import { type Failure, World } from '../world.js'

const COUNTED = { fact: 'counted' }
/** A rule expires these events, so the log cannot say which rows they should have. */
const AGEING = { fact: 'ageing' }
const PERSONAL = { counted: { subject: 'payload.who', except: ['who', 'n'] } } as const
const DIFFERS = 'a table differs from its events'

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

/** What an event's row has of its payload. A redaction removes the first part, and an erasure the second. */
function contentOf({ payload }: RecordedEvent) {
  const { who = '', n = '', secret = '' } = Object(payload)
  return { who: String(who), n: String(n), secret: String(secret) }
}

export async function tables(mode: Mode): Promise<void> {
  const isEncrypted = chance(0.5)
  const world = new World(mode, isEncrypted ? PERSONAL : undefined)
  const database = databaseOf(world)
  const failures = pick([0.02, 0.2])
  const hasRule = chance(0.5)
  const hasBatches = chance(0.5)
  const removals = { begun: 0, running: new Set<{ readonly process: Process }>() }
  const deletions: string[] = []
  /** The people whose erasure has begun. They are numbered, and the next few are still in use. */
  let erased = 0
  /** The ageing events that were acknowledged, and that nobody has tried to delete, by their positions. */
  const ageing = new Map<number, string>()
  const tried = new Set<number>()

  function applyBatch(sql: Connection, events: readonly RecordedEvent[]): unknown {
    const rows = events.map((event) => {
      const { who, n, secret } = contentOf(event)
      const values = [event.entity, event.fact, who, n, secret].map((text) => `'${text}'`)
      return `(${event.position}, ${values})`
    })
    const insert = () => sql.query(`INSERT INTO applied VALUES ${rows}`)
    if (chance(0.3)) return void sql.query('SELECT 1').then(insert)
    async function mayFail(): Promise<void> {
      await sleep(spread(0.1, 10))
      if (!world.isBusy || !chance(failures)) return
      if (chance(0.5)) throw new Error('planned')
      await sql.query(pick(['ROLLBACK', 'DELETE FROM tetralog_projections']))
    }
    return Promise.all([sleep(spread(0.1, 50)).then(insert), mayFail()])
  }

  const apply = (sql: Connection, event: RecordedEvent) => applyBatch(sql, [event])

  // Each process has an adapter of its own, so that no promise passes between them.
  const start = (store: Store) =>
    projectInto(
      store,
      { ...database },
      {
        name: 'applied',
        match: [COUNTED, AGEING],
        // This fails the second time, because no deletion may need a rebuild.
        reset: (sql) =>
          sql.query('CREATE TABLE applied (position int, entity, fact, who, n, secret)'),
        ...(hasBatches ? { applyBatch } : { apply }),
        remove: (sql, entity) => sql.query(`DELETE FROM applied WHERE entity = '${entity}'`),
        onRetry() {},
      },
    )

  async function select(condition: string) {
    let rows: Record<string, unknown>[] = []
    await database.transaction(async (sql) => {
      rows = await sql.query(`SELECT * FROM applied WHERE ${condition} ORDER BY entity, rowid`)
    })
    return rows
  }

  /** Compares the table with the log, unless a removal has changed the log meanwhile. */
  async function compare(store: Store, projection: SqlProjection, asOf: number): Promise<void> {
    const { begun } = removals
    const wasQuiet = ![...removals.running].some(({ process }) => process.isAlive)
    // An erasure that has failed may reach one process before another.
    const textOf = ({ position, who, n, secret }: Record<string, unknown>) =>
      `${position}:${n}:${world.isCalm || Number(String(who).slice(1)) >= erased ? secret : ''}`
    async function logged(): Promise<string> {
      const events = await store.query(COUNTED, { asOf }).toArray()
      events.sort((one, other) => one.entity.localeCompare(other.entity))
      return events.map((one) => textOf({ position: one.position, ...contentOf(one) })).join()
    }
    const wanted = await logged()
    await projection.upTo(asOf)
    const found = (await select(`position <= ${asOf} AND fact = 'counted'`)).map(textOf).join()
    if (found === wanted || !wasQuiet) return
    await store.sync()
    if ((await logged()) === wanted && removals.begun === begun)
      fail(DIFFERS, `${found} for ${wanted}`)
  }

  async function erase(store: Store): Promise<void> {
    const who = `p${erased++}`
    const { reasons = [] } = await store.erase(who)
    if (reasons.some(({ code }) => code === 'tables' || code === 'unchecked')) return
    const rows = await select(`who = '${who}' AND secret <> ''`)
    if (rows.length > 0) fail('a table has a person whose erasure is complete', who)
  }

  async function deleteAgeing(store: Store): Promise<void> {
    const event = await store.latest(`r${between(0, 1)}`)
    if (event === undefined) return
    ageing.delete(event.position)
    tried.add(event.position)
    await store.delete({ entity: event.entity, id: event.id })
  }

  function removalIn(store: Store): () => Promise<unknown> {
    const entity = `e${between(0, 5)}`
    const undoable = async (deleting: Promise<{ id: string }>) =>
      deletions.push((await deleting).id)
    return pick([
      () => undoable(store.delete(entity)),
      () => undoable(store.delete({ ...COUNTED, payload: { n: between(0, 3) } })),
      () => undoable(store.redact(entity, { members: ['n'] })),
      async () => deletions.length > 0 && store.undelete(deletions.pop() as string),
      () => store.compact(),
      ...(isEncrypted ? [() => erase(store), () => erase(store)] : []),
      ...(hasRule ? [() => deleteAgeing(store)] : []),
    ])
  }

  const isLostConnection = ({ message }: Failure) => message === 'Connection terminated'

  function program(store: Store): void {
    let projection: SqlProjection | undefined
    let hasApplied = false
    async function readOwnWrite(): Promise<void> {
      projection ??= await start(store)
      const events = Array.from({ length: between(1, 4) }, () => {
        const fact = pick(['counted', 'counted', 'other', ...(hasRule ? ['ageing'] : [])])
        if (fact !== 'counted')
          return { entity: fact === 'other' ? `e${between(0, 5)}` : `r${between(0, 1)}`, fact }
        const payload = { who: `p${erased + between(0, 2)}`, n: between(0, 3), secret: 's' }
        return { entity: `e${between(0, 5)}`, fact, payload }
      })
      const receipt = await store.append(events)
      for (const [nth, { entity, fact }] of events.entries())
        if (fact === 'ageing' && !tried.has(receipt.position + nth))
          ageing.set(receipt.position + nth, entity)
      await compare(store, projection, receipt.lastPosition)
      hasApplied ||= events.some(({ fact }) => fact !== 'other')
    }
    async function remove(): Promise<void> {
      const own = { process: sim.current }
      removals.begun++
      removals.running.add(own)
      await removalIn(store)().finally(() => removals.running.delete(own))
    }
    const isErased = (error: Failure) => error.code === 'ERR_KEY' && error.reason === 'erased'
    // A deletion may be final or empty by the time it is undone.
    const isRefused = ({ code, message = '' }: Failure) =>
      code === 'ERR_HISTORY_HIDDEN' || /names (a|no) deletion/.test(message)
    const rule = { name: 'newest', match: AGEING, maxCount: 1 }
    world.repeat(200, () =>
      world.attempt('write', readOwnWrite, (error) => isLostConnection(error) || isErased(error)),
    )
    world.repeat(
      pick([300, 1000]),
      () =>
        hasApplied &&
        world.attempt('remove', remove, (error) => isLostConnection(error) || isRefused(error)),
    )
    if (hasRule)
      world.repeat(
        500,
        () => hasApplied && world.attempt('expire', () => store.retention.set(rule)),
      )
  }

  await world.run(program, 4000)
  await world.check('catch up', async (store) => {
    await store.sync()
    await compare(store, await start(store), await store.head())
    // A deletion that races with an expiry may cost an entity its expired rows, but then it is named.
    const reported = (await store.problems()).map(({ message }) => message).join()
    const rows = new Set((await select("fact = 'ageing'")).map(({ position }) => position))
    for (const [position, entity] of ageing)
      if (!rows.has(position) && !reported.includes(`'${entity}'`))
        fail('a table silently lacks an expired event', position)
  })
  database.close()
}
