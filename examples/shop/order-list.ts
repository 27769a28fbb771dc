// The list of orders: a read model in SQLite. Each process fills a file of its own, and continues it after a restart.
import { rmSync } from 'node:fs'
import sqlite from 'node-sqlite3-wasm'
import type { Store } from 'tetralog'
import { projectInto } from 'tetralog/sql'
import type { ShopEvent } from './events.js'

export type OrderList = Awaited<ReturnType<typeof openOrderList>>

export async function openOrderList(store: Store<ShopEvent>, file: string) {
  // After a kill, this driver leaves its lock behind, and recovers only with a write-ahead log.
  rmSync(`${file}.lock`, { recursive: true, force: true })
  const database = new sqlite.Database(file)
  database.exec('PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL')
  // A power cut may undo the last commits. Their checkpoint goes with them, so they are applied again.
  database.exec('PRAGMA synchronous = NORMAL; PRAGMA secure_delete = ON')

  // secure_delete misses the write-ahead log, and copies of rows that SQLite has moved.
  const scrub = () => database.isOpen && database.exec('VACUUM; PRAGMA wal_checkpoint(TRUNCATE)')
  scrub() // in case a kill has prevented the last one

  const projection = await projectInto(store, database, {
    name: 'orders',
    revision: 1,
    match: { entity: ['order:*', 'customer:*'] },
    reset: (sql) =>
      sql.exec(`
        DROP TABLE IF EXISTS orders;
        DROP TABLE IF EXISTS erased;
        CREATE TABLE orders (id TEXT PRIMARY KEY, customer TEXT, item TEXT, quantity INT, address TEXT, status TEXT);
        CREATE TABLE erased (customer TEXT PRIMARY KEY)`),
    apply: (sql, event) => {
      const id = event.entity.slice(event.entity.indexOf(':') + 1)
      if (event.fact === 'placed') {
        const { customer, item, quantity } = event.payload
        // An order that races with an erasure can be stored after it.
        const erased = sql.get('SELECT 1 FROM erased WHERE customer = ?', customer)
        const address = event.erased || erased ? null : (event.payload.address ?? null)
        const row = [id, customer, item, quantity, address, 'placed']
        sql.run('INSERT INTO orders VALUES (?, ?, ?, ?, ?, ?)', row)
      } else if (event.fact === 'forgotten') {
        sql.run('INSERT OR IGNORE INTO erased VALUES (?)', id)
        sql.run('UPDATE orders SET address = NULL WHERE customer = ?', id)
        setImmediate(scrub) // after this transaction
      } else {
        sql.run('UPDATE orders SET status = ? WHERE id = ?', [event.fact, id])
      }
    },
  })

  return {
    /** Returns the orders, oldest first. It waits for the table to catch up, so callers find their own writes. */
    async read() {
      await projection.upTo({ signal: AbortSignal.timeout(30_000) })
      return database.all('SELECT * FROM orders ORDER BY rowid')
    },
    async close() {
      await projection.close()
      database.close()
    },
  }
}
