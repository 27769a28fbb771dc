// A projection prepares each statement of SQLite once, and a program cannot tell.
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import sqlite from 'node-sqlite3-wasm'
import { describe, expect, test, vi } from 'vitest'
import type { RecordedEvent } from '../../index.js'
import { eventsOf, memoryStore, temporaryFolder } from '../helpers/stores.js'
import { hasTools, toolModule } from '../helpers/tools.js'
import { counting, countsIn, countsOf, memoryDatabase } from './databases.js'

const COUNT =
  'INSERT INTO counts VALUES (?, 1) ON CONFLICT (entity) DO UPDATE SET events = counts.events + 1'
const SELECT = 'SELECT events FROM counts'

describe.for([
  { driver: 'node:sqlite', toArrays: 'setReturnArrays', isThere: true },
  { driver: 'better-sqlite3 (needs __test__/tools)', toArrays: 'raw', isThere: hasTools },
])('$driver', ({ driver, toArrays, isThere }) => {
  async function project(apply: (sql: DatabaseSync, event: RecordedEvent) => unknown) {
    const Database: typeof DatabaseSync =
      driver === 'node:sqlite' ? DatabaseSync : (await import(toolModule('better-sqlite3'))).default
    const [store, database] = [await memoryStore(), new Database(':memory:')]
    const projection = await counting(store, database, { apply })
    const prepare = vi.spyOn(database, 'prepare')
    for (const _ of [1, 2, 3]) await projection.upTo(await store.append(eventsOf('a', 2)))
    const prepared = prepare.mock.calls.map(([text]) => text)
    await projection.close()
    return { prepared, counts: countsOf(database.prepare('SELECT * FROM counts').all()) }
  }

  test.runIf(isThere)('prepares a text once', async () => {
    const outcome = await project((sql, { entity }) => sql.prepare(COUNT).run(entity))
    expect(outcome).toEqual({ prepared: [COUNT], counts: { a: 6 } })
  })

  test.runIf(isThere)('a setting or an open iterator affects no other statement', async () => {
    const seen: unknown[] = []
    await project((sql, { entity }) => {
      sql.prepare(COUNT).run(entity)
      const [plain, arrays] = [sql.prepare(SELECT), sql.prepare(SELECT)]
      Object(arrays)[toArrays](true)
      for (const row of sql.prepare(SELECT).iterate()) seen.push([row, plain.get(), arrays.get()])
    })
    expect(seen).toEqual([1, 2, 3, 4, 5, 6].map((events) => [{ events }, { events }, [events]]))
  })

  test.runIf(isThere)('a statement outlives its place among the kept ones', async () => {
    let first: ReturnType<DatabaseSync['prepare']> | undefined
    const { counts } = await project((sql, { entity }) => {
      first ??= sql.prepare(COUNT)
      for (let nth = 0; nth < 150; nth++) sql.prepare(`SELECT ${nth}`).get()
      first.run(entity)
    })
    expect(counts).toEqual({ a: 6 })
  })
})

describe('node-sqlite3-wasm', () => {
  test('prepares a text once in a transaction, and can close its file afterwards', async () => {
    const [store, file] = [await memoryStore(), join(temporaryFolder(), 'tables.db')]
    const database = new sqlite.Database(file)
    database.exec('PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL')
    const prepare = vi.spyOn(database, 'prepare')
    const apply = (sql: sqlite.Database, { entity }: RecordedEvent) => sql.run(COUNT, entity)
    const projection = await counting(store, database, { apply })
    await projection.upTo(await store.append(eventsOf('a', 5)))
    expect(prepare.mock.calls.filter(([text]) => text === COUNT)).toHaveLength(1)
    expect(countsIn(database)).toEqual({ a: 5 })
    await projection.close()
    database.close()
    expect(existsSync(`${file}.lock`)).toBe(false)
  })

  test('a statement that has failed, or has rows, is in the way of no other', async () => {
    const [store, database] = [await memoryStore(), memoryDatabase()]
    function apply(sql: sqlite.Database, { entity }: RecordedEvent): void {
      try {
        sql.run('INSERT INTO counts VALUES (?, 1)', entity)
      } catch {
        sql.run('UPDATE counts SET events = events + 1 WHERE entity = ? RETURNING events', entity)
      }
    }
    const projection = await counting(store, database, { apply })
    await projection.upTo(await store.append([...eventsOf('a', 3), ...eventsOf('b', 1)]))
    expect(countsIn(database)).toEqual({ a: 3, b: 1 })
  })
})

test('a projection continues after its program has closed and reopened the database', async () => {
  const [store, database] = [await memoryStore(), new DatabaseSync(join(temporaryFolder(), 'db'))]
  const apply = (sql: DatabaseSync, { entity }: RecordedEvent) => sql.prepare(COUNT).run(entity)
  const projection = await counting(store, database, { apply, onRetry() {} })
  await projection.upTo(await store.append(eventsOf('a', 1)))
  database.close()
  database.open()
  await projection.upTo(await store.append(eventsOf('a', 1)), {
    signal: AbortSignal.timeout(10_000),
  })
  await projection.close()
  expect(countsOf(database.prepare('SELECT * FROM counts').all())).toEqual({ a: 2 })
  database.close()
})
