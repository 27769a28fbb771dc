// Databases for the tests of projectInto(), and a projection that counts events, so that one applied twice shows.
import sqlite from 'node-sqlite3-wasm'
import type { Store } from '../../index.js'
import { projectInto, type SqlProjection } from '../../src/sql/index.js'
import { atEnd, stores } from '../helpers/cleanup.js'

export function memoryDatabase(): sqlite.Database {
  const database = new sqlite.Database()
  stores.add({ close: async () => void (database.isOpen && database.close()) })
  return database
}

export const RESET =
  'DROP TABLE IF EXISTS counts; CREATE TABLE counts (entity text PRIMARY KEY, events int)'
export const countSql = (entity: string): string =>
  `INSERT INTO counts VALUES ('${entity}', 1) ON CONFLICT (entity) DO UPDATE SET events = counts.events + 1`

export const countsOf = (rows: readonly Record<string, unknown>[]) =>
  Object.fromEntries(rows.map(({ entity, events }) => [entity, events]))

export const countsIn = (database: sqlite.Database) =>
  countsOf(database.all('SELECT * FROM counts'))

// biome-ignore lint/suspicious/noExplicitAny: tests pass any driver, and wrong options
type Anything = any

export async function counting(
  store: Store,
  database: Anything,
  options: Anything = {},
): Promise<SqlProjection> {
  const run = (sql: Anything, text: string) => (sql.exec ? sql.exec(text) : sql.query(text))
  const { before, ...rest } = options
  const projection = await projectInto(store, database, {
    name: 'counts',
    reset: (sql) => run(sql, RESET),
    apply(sql, event) {
      const ready = before?.(event, sql)
      const count = () => run(sql, countSql(event.entity))
      return ready instanceof Promise ? ready.then(count) : count()
    },
    remove: (sql, entity) => run(sql, `DELETE FROM counts WHERE entity = '${entity}'`),
    ...rest,
  })
  atEnd(() => projection.close())
  return projection
}
