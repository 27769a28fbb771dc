// One process of a ticket service, written as the guides teach. It sells seats until its parent tells it to stop.
// A release of the service is a set of choices, which `releases.ts` describes.
import { randomInt, randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import pg from 'pg'
import { Store } from 'tetralog'
import { postgresJournal } from 'tetralog/postgres'
import { projectInto } from 'tetralog/sql'
import * as z from 'zod'

const { place, release, seatsPerShow } = JSON.parse(process.argv[2])
const { field, otherField, takingFacts, personal, hasChannel } = release

const schemas = {
  held: z.object({
    [field]: z.number().int().positive(),
    ...(hasChannel && { channel: z.string() }),
  }),
  blocked: z.object({ [field]: z.number().int().positive() }),
  released: z.object({ hold: z.number(), count: z.number(), firedAt: z.number() }),
  confirmed: z.undefined(),
  registered: z.object({ email: z.string(), phone: z.string() }),
}

const upcast = {
  writes: { held: ['channel'] },
  apply: ({ fact, payload }) => (fact === 'held' ? { channel: 'unknown', ...payload } : undefined),
}
const formerly = { held: { [field]: otherField }, blocked: { [field]: otherField } }

const vault = personal && (await Store.open(place.vault, { shared: true }))
const options = {
  schemas,
  ...(otherField && { formerly }),
  ...(hasChannel && { upcast }),
  ...(personal && {
    encryption: {
      keys: place.key,
      vault,
      vaultIsBackedUp: true,
      personal: { registered: personal },
      clear: Object.keys(schemas).filter((fact) => fact !== 'registered'),
    },
  }),
}

function open() {
  if (place.url) return Store.connect(place.url, { ...options, token: place.token })
  if (place.way === 'shared') return Store.open(place.path, { ...options, shared: true })
  const journal = postgresJournal({ connectionString: place.database, name: 'tickets' })
  return Store.open(`${place.path}-${process.pid}`, { ...options, journal })
}

const store = await open()

const seatsTakenBy = ({ fact, payload }) =>
  fact === 'released' ? -payload.count : takingFacts.includes(fact) ? payload[field] : 0

/** The two revisions have states of different shapes, so that one would misread the other's. */
const [seats, freeIn] = {
  1: [
    { initial: () => seatsPerShow, apply: (free, event) => free - seatsTakenBy(event) },
    (free) => free,
  ],
  2: [
    {
      initial: () => ({ taken: 0 }),
      apply: ({ taken }, event) => ({ taken: taken + seatsTakenBy(event) }),
    },
    ({ taken }) => seatsPerShow - taken,
  ],
}[release.foldRevision]
const show = { name: 'seats', revision: release.foldRevision, snapshotEvery: 5, ...seats }

const expiry = await store.consume(
  'expiry',
  { fact: takingFacts },
  ({ entity, position, payload }, { append }) =>
    append({
      entity,
      fact: 'released',
      payload: { hold: position, count: payload[field], firedAt: Date.now() },
    }),
  { from: 'start', due: { afterMs: release.holdMs } },
)
const mailer = await store.consume(
  'mailer',
  { fact: 'held' },
  ({ position }, { append }) => append({ entity: `mail:${position}`, fact: 'confirmed' }),
  { from: 'start', ...release.mailer },
)

const pool = new pg.Pool({ connectionString: place.database, max: 2 })
const { columns } = release.table
const table = await projectInto(store, pool, {
  name: 'holds',
  revision: release.table.revision,
  match: { fact: takingFacts },
  reset: (sql) =>
    sql.query(
      `DROP TABLE IF EXISTS holds; CREATE TABLE holds (${columns.map((c) => `${c} text`)})`,
    ),
  remove: (sql, entity) => sql.query('DELETE FROM holds WHERE show = $1', [entity]),
  apply(sql, { entity, position, payload }) {
    const row = { position, seats: payload[field], show: entity }
    return sql.query(
      `INSERT INTO holds VALUES (${columns.map((_, n) => `$${n + 1}`)})`,
      columns.map((column) => row[column]),
    )
  },
})

const counts = { accepted: 0, refused: 0, failed: 0 }
const errors = new Set()

async function sell() {
  const wanted = randomInt(1, 4)
  const fact = release.appendedFacts[randomInt(release.appendedFacts.length)]
  const event = { fact, payload: { [field]: wanted, ...(hasChannel && { channel: 'web' }) } }
  // Comparing in this direction sells without limit if a misread event has made the number NaN.
  const decide = (state) => (wanted > freeIn(state) ? undefined : event)
  const { receipt } = await store.execute(show, `show:${randomInt(2)}`, decide, {
    id: randomUUID(),
    attempts: 1000,
  })
  counts[receipt === undefined ? 'refused' : 'accepted']++
}

/** The processes take their addresses from the clock, so they keep asking for the same ones. */
async function register() {
  const email = `${Math.floor(Date.now() / 100)}@example.org`
  const payload = { email, phone: `phone-${randomUUID()}` }
  await store
    .append(
      { entity: `customer:${randomUUID()}`, fact: 'registered', payload },
      { unless: { match: { fact: 'registered', payload: { email } } } },
    )
    .catch((error) => {
      if (error.code !== 'ERR_CONDITION_FAILED') throw error
    })
}

let isSelling = true
const callers = [sell, sell, sell, ...(personal ? [register] : [])].map(async (request) => {
  while (isSelling) {
    await request().catch((error) => {
      counts.failed++
      errors.add(error.code ?? error.stack)
    })
    await sleep(10)
  }
})

async function stopSelling() {
  isSelling = false
  await Promise.all(callers)
}

async function hasTimers(name) {
  const { scheduled, unfinished } = await store.consumers.get(name)
  return scheduled + unfinished > 0
}

const status = () => ({ ...counts, errors: [...errors] })

const requests = {
  status,

  /** Lets the consumers and the projection finish, and returns the log and the table. */
  async finish() {
    await stopSelling()
    await Promise.all([mailer.upTo(), expiry.upTo()])
    for (const name of ['mailer', 'expiry']) while (await hasTimers(name)) await sleep(20)
    await table.upTo()
    const log = (await store.query().toArray()).map(
      ({ position, entity, fact, payload, recordedAt }) => ({
        position,
        entity,
        fact,
        payload,
        timeMs: recordedAt.getTime(),
      }),
    )
    const { rows } = await pool.query('SELECT * FROM holds ORDER BY position::int')
    return { log, rows }
  },

  async stop() {
    await stopSelling()
    await store.close()
    await Promise.all([vault?.close(), pool.end()])
    return status()
  },
}

process.on('message', async (name) => {
  process.send(await requests[name](), () => name === 'stop' && process.disconnect())
})
process.on('disconnect', () => process.exit())
process.send('ready')
