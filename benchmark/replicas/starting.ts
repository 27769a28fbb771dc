// How soon a replica without a directory is ready, and how much of the database its store takes.
import { randomUUID } from 'node:crypto'
import { Store } from 'tetralog'
import { postgresJournal } from 'tetralog/postgres'
import type { Postgres } from '../../__test__/helpers/journal-servers.js'
import { inFreshFolder } from '../contenders/subjects.js'
import { milliseconds, type Settings } from '../measurement.js'
import type { IsSelected, Measure } from '../program.js'
import { entityName, factName, organisation, randomNumbers } from '../workload.js'

/** The usual 60,000 events stand for a million, and ten times as many. */
const sizesFor = (events: number): number[] =>
  [1, 10].map((times) => Math.round((events * times * 50) / 3))
const nameOfStart = (count: number) =>
  `an empty replica is ready, ${count.toLocaleString('en')} events`
const nameOfSize = 'size in the database, with the journal pruned'
const batchSize = 2000
const eventsOfEntity = 30

const TABLE = `
  DROP TABLE IF EXISTS events;
  CREATE TABLE events (
    position bigserial PRIMARY KEY, entity text NOT NULL, version integer NOT NULL, fact text NOT NULL, scope text NOT NULL,
    payload jsonb NOT NULL, recorded_at timestamptz NOT NULL DEFAULT now(), UNIQUE (entity, version))`
const INSERT = `
  INSERT INTO events (entity, version, fact, scope, payload)
  SELECT * FROM jsonb_to_recordset($1) AS given (entity text, version integer, fact text, scope text, payload jsonb)`

/** Yields events of random entities, with about 115 bytes of JSON each. */
function* batches(count: number) {
  const random = randomNumbers(42)
  const versions = new Int32Array(Math.ceil(count / eventsOfEntity)).fill(-1)
  for (let left = count; left > 0; left -= batchSize)
    yield Array.from({ length: Math.min(left, batchSize) }, () => {
      const entity = random(versions.length)
      const version = (versions[entity] ?? 0) + 1
      versions[entity] = version
      const payload = {
        reference: `${random(2 ** 32).toString(16)}-${random(2 ** 32).toString(16)}`,
        customer: `customer-${random(100_000)}`,
        item: `item-${random(5000)}`,
        cents: random(100_000),
        currency: 'EUR',
      }
      const names = { fact: factName(random(16)), scope: organisation(random(10)) }
      return { entity: entityName(entity), version, ...names, payload }
    })
}

/** Makes a store in a directory, and moves it into the database. */
function fill(
  settings: Settings,
  count: number,
  journal: () => ReturnType<typeof postgresJournal>,
) {
  return inFreshFolder(settings, async (folder) => {
    const store = await Store.open(folder, { durability: 'none' })
    for (const batch of batches(count))
      await store.append(batch.map(({ version: _, ...event }) => event))
    await store.close()
    await (await Store.open(folder, { journal: journal() })).close()
  })
}

export async function starting(
  settings: Settings,
  { connectionString, query }: Postgres,
  measure: Measure,
  isSelected: IsSelected,
): Promise<void> {
  const bytesOf = async (table: string) =>
    Number((await query('SELECT pg_total_relation_size($1) AS bytes', [table]))[0]?.bytes)
  for (const [nth, count] of sizesFor(settings.events).entries()) {
    const hasSize = nth === 0 && isSelected(nameOfSize)
    if (!hasSize && !isSelected(nameOfStart(count))) continue
    const name = randomUUID()
    const journal = () => postgresJournal({ connectionString, name })
    await query('DROP TABLE IF EXISTS tetralog_journal')
    await fill(settings, count, journal)
    const size = `${count} events`
    const inJournal = async () => (await bytesOf('tetralog_journal')) / count
    const inTable = async () => {
      await query(TABLE)
      for (const batch of batches(count)) await query(INSERT, [JSON.stringify(batch)])
      return (await bytesOf('events')) / count
    }
    if (hasSize)
      await measure({
        name: nameOfSize,
        unit: 'bytes/event',
        size,
        rounds: 1,
        contenders: [
          { name: 'PostgreSQL', kind: 'tetralog', round: inJournal },
          { name: 'an indexed table', kind: 'peer', round: inTable },
        ],
      })
    const start = async () => {
      let store: Store | undefined
      const ms = await milliseconds(async () => {
        store = await Store.open({ journal: journal() })
        const head = await store.head()
        if (head !== count - 1 || !(await store.latest(entityName(0))))
          throw new Error(`The replica has ${head + 1} of ${count} events.`)
      })
      await store?.close()
      return ms
    }
    const contenders = [{ name: 'PostgreSQL', kind: 'tetralog', round: start }] as const
    await measure({ name: nameOfStart(count), unit: 'ms', size, contenders })
  }
}
