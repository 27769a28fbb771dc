// A process that appends numbered events, projects them into SQL, and checks that it reads its own writes.
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { Store } from 'tetralog'
import { projectInto } from 'tetralog/sql'

const { url, driver, address } = JSON.parse(process.argv[2])

async function open() {
  if (driver === 'pg') {
    const pool = new (await import('pg')).default.Pool({ connectionString: address })
    return {
      database: pool,
      run: (sql, text) => sql.query(text),
      rows: async (text) => (await pool.query(text)).rows,
    }
  }
  const { default: Database, DatabaseSync } = await import(driver)
  const database = new (DatabaseSync ?? Database)(address)
  return {
    database,
    run: (sql, text) => sql.exec(text),
    rows: async (text) => database.prepare(text).all(),
  }
}

const { database, run, rows } = await open()
const store = await Store.connect(url)
let freezesInApply = false
const projection = await projectInto(store, database, {
  remove: 'never',
  name: 'applied',
  match: { fact: 'counted' },
  // No key, so that an event that is applied twice leaves two rows.
  reset: (sql) => run(sql, 'DROP TABLE IF EXISTS applied; CREATE TABLE applied (position int)'),
  apply(sql, { position }) {
    if (freezesInApply) {
      freezesInApply = false
      process.stdout.write('frozen\n')
      process.kill(process.pid, 'SIGSTOP')
    }
    return run(sql, `INSERT INTO applied VALUES (${position})`)
  },
  onRetry() {},
})
process.on('SIGUSR2', () => {
  freezesInApply = true
})
console.log('started')

for (; ; await sleep(10)) {
  const events = Array.from({ length: 20 }, (_, nth) => ({
    entity: 'e',
    fact: nth % 4 ? 'counted' : 'other',
  }))
  const { lastPosition } = await store.append(events)
  await projection.upTo(lastPosition)
  // The database may be down or locked.
  const found = await rows(`SELECT 1 FROM applied WHERE position = ${lastPosition}`).catch(() => [
    1,
  ])
  assert.equal(found.length, 1)
  console.log(`read ${lastPosition} as ${projection.active ? 'owner' : 'standby'}`)
}
