// A projection into SQLite. Each process has a file of its own, which the next one continues after a kill.
import assert from 'node:assert/strict'
import { rmSync } from 'node:fs'
import sqlite from 'node-sqlite3-wasm'
import { projectInto } from '../../dist/src/sql/index.js'

/** These events are never deleted. */
const MATCH = { fact: ['asked', 'counted'] }

export async function startTable(store, file, random) {
  rmSync(`${file}.lock`, { recursive: true, force: true })
  const database = new sqlite.Database(file)
  database.exec('PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL')
  function applyBatch(sql, events) {
    const positions = JSON.stringify(events.map(({ position }) => position))
    sql.run('INSERT INTO applied SELECT value FROM json_each(?)', positions)
    if (random(200) < Math.min(events.length, 20)) throw new Error('fails after its statement')
  }
  // The next process may continue the same file with the other form.
  const applying =
    random(2) === 0 ? { applyBatch } : { apply: (sql, event) => applyBatch(sql, [event]) }
  const projection = await projectInto(store, database, {
    name: 'table',
    match: MATCH,
    reset: (sql) => sql.exec('CREATE TABLE applied (position int)'),
    ...applying,
    remove: () => assert.fail('none of its events has changed'),
    onRetry() {},
  }).catch((error) => {
    database.close()
    throw error
  })

  return {
    stopped: projection.stopped.finally(() => database.close()),
    /** Checks that the table has each event up to the head once, and in order. */
    async checkTable() {
      const asOf = await store.head()
      await projection.upTo(asOf)
      const rows = database.all(
        'SELECT position FROM applied WHERE position <= ? ORDER BY rowid',
        asOf,
      )
      const events = await store.query(MATCH, { asOf }).toArray()
      const positions = (all) => all.map(({ position }) => position)
      assert.deepEqual(positions(rows), positions(events))
    },
  }
}
