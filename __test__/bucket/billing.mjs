// A service that issues invoices, charges them and lists them in PostgreSQL. It prints its replies and its charges,
// so the test needs no clients and no payment provider.
import { randomUUID } from 'node:crypto'
import { writeSync } from 'node:fs'
import pg from 'pg'
import { Store } from 'tetralog'
import { projectInto } from 'tetralog/sql'

const [directory, url, connectionString, callers] = process.argv.slice(2)
const send = (message) => void writeSync(1, `${JSON.stringify(message)}\n`)
const count = { name: 'count', initial: () => 0, apply: (n) => n + 1 }

const store = await Store.open(directory, { bucket: { url }, durability: 'bucket' })
const pool = new pg.Pool({ connectionString })
const followers = [
  await store.consume(
    'invoices',
    { fact: 'renewed' },
    ({ payload }, { append }) => append({ entity: `invoice:${payload.renewal}`, fact: 'issued' }),
    { from: 'start', order: 'none', concurrency: 16 },
  ),
  await store.consume(
    'charges',
    { fact: 'issued' },
    ({ entity, id }) => send({ charged: entity, key: id }),
    { from: 'start' },
  ),
  await projectInto(store, pool, {
    name: 'invoices',
    match: { fact: 'issued' },
    reset: (sql) => sql.query('CREATE TABLE invoices (name text)'),
    remove: (sql, entity) => sql.query('DELETE FROM invoices WHERE name = $1', [entity]),
    apply: (sql, { entity }) => sql.query('INSERT INTO invoices VALUES ($1)', [entity]),
  }),
]

await Promise.all(
  Array.from({ length: Number(callers) }, async (_, nth) => {
    for (;;) {
      const renewal = randomUUID()
      await store.execute(count, `customer:${nth % 3}`, () => ({
        fact: 'renewed',
        payload: { renewal },
      }))
      send({ acknowledged: `invoice:${renewal}` })
    }
  }),
)
for (const follower of followers) await follower.upTo()
await store.close()
await pool.end()
