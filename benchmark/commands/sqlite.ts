// The streams of entities in better-sqlite3.
import { mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import type { EventType } from 'tetralog'
import { GroupCommit } from '../contenders/group-commit.js'
import type { Package } from '../contenders/install.js'
import {
  type Database,
  type DatabaseClass,
  openSqlite,
  sqliteSetups,
} from '../contenders/sqlite.js'
import type { LocalStreams, Row, Side, Streams } from './stores.js'

const schema = `
  CREATE TABLE events (
    position INTEGER PRIMARY KEY, entity TEXT NOT NULL, version INTEGER NOT NULL, fact TEXT NOT NULL,
    recorded_at INTEGER NOT NULL, payload TEXT NOT NULL, UNIQUE (entity, version))`

function streamsIn<E extends EventType>(database: Database): LocalStreams<E> {
  database.exec(schema)
  const read = (sql: string) => database.prepare(sql).raw(true)
  const select = read('SELECT fact, payload FROM events WHERE entity = ? ORDER BY version')
  const count = read('SELECT count(*) FROM events')
  const insert = database.prepare(
    'INSERT INTO events (entity, version, fact, recorded_at, payload) VALUES (?, ?, ?, ?, ?)',
  )
  const append = ({ entity, version, event }: Row<E>) =>
    insert.run(entity, version, event.fact, Date.now(), JSON.stringify(event.payload))
  return {
    stream: (entity) =>
      (select.all(entity) as [string, string][]).map(
        ([fact, payload]) => ({ fact, payload: JSON.parse(payload) }) as E,
      ),
    append,
    transaction: (work) => database.transaction(work),
    fill(rows) {
      database.transaction<void>(() => rows.forEach(append))()
      database.pragma('wal_checkpoint(TRUNCATE)')
    },
    count: () => (count.get() as [number])[0],
  }
}

/** Commits the appends of one turn of the event loop together. */
export function withGroupCommit<E>({ store, ...side }: Side<LocalStreams<E>>): Side<Streams<E>> {
  const group = new GroupCommit({
    append: store.transaction((rows: readonly Row<E>[]) => {
      for (const row of rows) store.append(row)
    }),
  })
  return { ...side, store: { ...store, append: (row) => group.append(row) } }
}

export function streamsInSqlite<E extends EventType>(
  { exports, version }: Package<DatabaseClass>,
  folder: string,
  cleanup: AsyncDisposableStack,
): Side<LocalStreams<E>>[] {
  return sqliteSetups.map(({ name, pragmas }) => {
    const path = mkdtempSync(join(folder, 'sqlite-'))
    const database = openSqlite(exports, path, pragmas, { isDurable: true })
    cleanup.defer(() => database.close())
    const versioned = name.replace(/,|$/, ` ${version}$&`)
    return { name: versioned, kind: 'peer', store: streamsIn<E>(database) }
  })
}
