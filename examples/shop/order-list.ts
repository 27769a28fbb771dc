// The list of orders: a read model in SQLite. Each process fills a file of its own, and continues it after a restart.
import { rmSync } from 'node:fs'
import sqlite from 'node-sqlite3-wasm'
import type { Store } from 'tetralog'
import { projectInto } from 'tetralog/sql'
import type { ShopEvent } from './events.js'
import { idOf, type OrderList } from './orders.js'

export async function openOrderList(store: Store<ShopEvent>, file: string): Promise<OrderList> {
  // After a kill, this driver leaves its lock behind, and recovers only with a write-ahead log.
  rmSync(`${file}.lock`, { recursive: true, force: true })
  const database = new sqlite.Database(file)
  database.exec('PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL')
  // A power cut may undo the last commits. Their checkpoint goes with them, so they are applied again.
  database.exec('PRAGMA synchronous = NORMAL; PRAGMA secure_delete = ON')

  // secure_delete misses the write-ahead log, and copies of rows that SQLite has moved.
  let isScrubDue = false
  function scrub() {
    isScrubDue = false
    if (database.isOpen) database.exec('VACUUM; PRAGMA wal_checkpoint(TRUNCATE)')
  }
  scrub() // in case a kill has prevented the last one

  const projection = await projectInto(store, database, {
    name: 'orders',
    revision: 1,
    match: { entity: { prefix: 'order:' } },
    reset: (sql) =>
      sql.exec(`
        DROP TABLE IF EXISTS orders;
        CREATE TABLE orders (id TEXT PRIMARY KEY, customer TEXT, item TEXT, quantity INT, address TEXT, status TEXT)`),
    apply: (sql, event) => {
      const id = idOf(event.entity)
      if (event.fact === 'placed') {
        const { customer, item, quantity } = event.payload
        const address = event.erased ? null : (event.payload.address ?? null)
        // With its position as the rowid, an order keeps its place in the list when it is replayed.
        sql.run(
          'INSERT INTO orders (rowid, id, customer, item, quantity, address, status) VALUES (?, ?, ?, ?, ?, ?, ?)',
          [event.position, id, customer, item, quantity, address, 'placed'],
        )
      } else {
        sql.run('UPDATE orders SET status = ? WHERE id = ?', [event.fact, id])
      }
    },
    // After an erasure, each of the customer's orders is removed, and applied again without its address.
    remove: (sql, entity) => {
      sql.run('DELETE FROM orders WHERE id = ?', idOf(entity))
      if (!isScrubDue) setImmediate(scrub) // after this transaction
      isScrubDue = true
    },
  })

  return {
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
