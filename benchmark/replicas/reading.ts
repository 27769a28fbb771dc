// Reads that see every acknowledged write, beside a plain SELECT.
import pg from 'pg'
import { Store } from 'tetralog'
import { postgresJournal } from 'tetralog/postgres'
import type { Postgres } from '../../__test__/helpers/journal-servers.js'
import { appendAhead, batchSize } from '../contenders/subjects.js'
import { rate, type Settings } from '../measurement.js'
import { nameOfLatest } from '../measurements/point-reads.js'
import type { Measure } from '../program.js'
import { EventSource, randomEntities } from '../workload.js'

/** The sizes, in times the number of events in the settings. */
const times = { stored: 5, read: 0.05 }
const CALLERS = 16

export async function reading(
  settings: Settings,
  { connectionString }: Postgres,
  measure: Measure,
): Promise<void> {
  const events = settings.events * times.stored
  await using store = await Store.open({
    journal: postgresJournal({ connectionString, name: 'reads' }),
  })
  await appendAhead(store, new EventSource().batches(events, batchSize))

  const pool = new pg.Pool({ connectionString, max: CALLERS })
  try {
    await pool.query('CREATE TABLE latest (entity text PRIMARY KEY, payload text)')
    const entities = randomEntities(Math.ceil(settings.events * times.read), events)
    await pool.query("INSERT INTO latest SELECT DISTINCT unnest($1::text[]), repeat('x', 115)", [
      entities,
    ])
    const select = (entity: string) =>
      pool.query({
        name: 'latest',
        text: 'SELECT * FROM latest WHERE entity = $1',
        values: [entity],
      })
    for (const callers of [1, CALLERS]) {
      const roundOf = (read: (entity: string) => Promise<unknown>) => () => {
        const left = entities.values()
        const caller = async () => {
          for (const entity of left) await read(entity)
        }
        return rate(
          entities.length,
          async () => void (await Promise.all(Array.from({ length: callers }, caller))),
        )
      }
      await measure({
        name: `${nameOfLatest}, ${callers === 1 ? '1 caller' : `${callers} callers`}`,
        unit: 'reads/s',
        size: `${entities.length} reads`,
        isWarmedUp: true,
        contenders: [
          { name: 'one replica', kind: 'tetralog', round: roundOf((one) => store.latest(one)) },
          { name: `a table, pool of ${callers}`, kind: 'peer', round: roundOf(select) },
        ],
      })
    }
  } finally {
    await pool.end()
  }
}
