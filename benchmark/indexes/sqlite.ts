// The same orders in better-sqlite3, with an expression index.
import { installedSqlite } from '../contenders/install.js'
import { tuning } from '../contenders/sqlite.js'
import { batchesOfOrders, type Order } from './orders.js'

const member = "json_extract(payload, '$.customer.id')"

export function ordersInSqlite(path: string, count: number) {
  const database = new (installedSqlite())(path)
  for (const pragma of [...tuning, 'synchronous = OFF']) database.pragma(pragma)
  database.exec(
    'CREATE TABLE events (position INTEGER PRIMARY KEY, entity TEXT, fact TEXT, payload TEXT); BEGIN',
  )
  const insert = database.prepare('INSERT INTO events (entity, fact, payload) VALUES (?, ?, ?)')
  for (const batch of batchesOfOrders(count)) {
    for (const { entity, fact, payload } of batch) insert.run(entity, fact, JSON.stringify(payload))
  }
  database.exec('COMMIT')
  database.pragma('journal_mode = WAL')
  const select = database.prepare(`SELECT * FROM events WHERE ${member} = ? ORDER BY position`)
  select.raw(true)
  return {
    name: 'better-sqlite3, tuned',
    createIndex: () => database.exec(`CREATE INDEX IF NOT EXISTS customer ON events (${member})`),
    deleteIndex: () => database.exec('DROP INDEX IF EXISTS customer'),
    find: (id: string): Order['payload'][] =>
      (select.all(id) as [number, string, string, string][]).map((row) => JSON.parse(row[3])),
    close: () => database.close(),
  }
}
