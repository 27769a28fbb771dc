// Runs the manual's recipes for tables as they are printed, against real databases.
// @module-tag slow
import { spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { emmettStore } from '../../src/emmett/index.js'
import { tetralog } from '../helpers/command.js'
import { find, hasPostgres, type Postgres, startPostgres } from '../helpers/journal-servers.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'

const guideOf = (name: string) =>
  readFileSync(new URL(`../../docs/guides/${name}.md`, import.meta.url), 'utf8')
const GUIDE = guideOf('from-a-table')

/** A rounded number, or an object that is taken for bytes, would change these. */
const PAYLOADS = ['{"n": 12345678901234567891, "to": "Zoë", "note": null}', '{"base64": "AQID"}']
const TIME = '2025-03-13T12:13:42.492473'

/** Runs the recipe under a heading, and imports what it pipes into the command. */
async function run(heading: string, edit = (recipe: string) => recipe, cwd = temporaryFolder()) {
  const [, recipe = ''] = /```bash\n(.*?)```/s.exec(GUIDE.split(`\n## ${heading}\n`)[1] ?? '') ?? []
  const script = edit(recipe).replace('npx tetralog import data --create', 'cat')
  const { status, stdout, stderr } = spawnSync('bash', ['-c', script], { cwd })
  const directory = join(cwd, 'data')
  const imported = await tetralog(['import', directory, '--create'], stdout)
  expect(imported.code, imported.stderr).toBe(0)
  const store = await openStore(directory)
  return { status, problem: String(stderr), store, events: await store.all().toArray() }
}
type Result = Awaited<ReturnType<typeof run>>

function expectWhole({ status, problem, events }: Result, metadata: object): void {
  expect([status, problem]).toEqual([0, ''])
  expect(events).toMatchObject([
    { entity: 'order-1', fact: 'placed', payload: { to: 'Zoë', note: null }, metadata },
    { payload: { base64: 'AQID' } },
  ])
  expect(events[0]?.text()).toContain('12345678901234567891')
  expect(events[0]?.toJSON().occurredAt).toBe(`${TIME}Z`)
}

function expectRefused({ status, problem, events }: Result, reason: RegExp): void {
  expect(problem).toMatch(reason)
  expect([status === 0, events.length]).toEqual([false, 0])
}

describe.skipIf(!hasPostgres || !find('psql', []))('on PostgreSQL', () => {
  let postgres: Postgres
  beforeAll(async () => {
    postgres = await startPostgres({ settings: { fsync: 'off', timezone: 'Asia/Tokyo' } })
  })
  afterAll(() => postgres?.stop())
  const recipe = (heading: string, from = '', to = '') =>
    run(heading, (text) =>
      text.replace(/psql \w+/, `psql ${postgres.connectionString}`).replaceAll(from, to),
    )

  const table = (type: string, value = 'data', payloads = PAYLOADS) =>
    postgres.query(`DROP TABLE IF EXISTS events;
      CREATE TABLE events AS SELECT id, gen_random_uuid() AS uuid, 'order-1' AS aggregate, 'placed' AS type,
        (${value})::${type} AS data, '${TIME}Z'::timestamptz AS created_at, 'ada' AS author
      FROM unnest(ARRAY['${payloads.join("', '")}']) WITH ORDINALITY AS t(data, id)`)

  test.each(['json', 'jsonb', 'text'])('a column of the type %s arrives whole', async (type) => {
    await table(type)
    expectWhole(await recipe('PostgreSQL'), { id: 1, author: 'ada' })
  })

  test.each([
    ['bytea', "convert_to(data, 'UTF8')", /bytea/, "convert_from(data, 'UTF8')::json"],
    ['jsonb', 'to_jsonb(data)', /encoded twice/, "(data #>> '{}')::json"],
  ])('%s from %s is refused until it is converted', async (type, value, reason, conversion) => {
    await table(type, value)
    expectRefused(await recipe('PostgreSQL'), reason)
    expect(GUIDE).toContain(conversion)
    expectWhole(await recipe('PostgreSQL', 'data::json', conversion), { author: 'ada' })
  })

  test('a row that is not JSON is refused before anything is stored', async () => {
    await table('text', 'data', [...PAYLOADS, 'total: 30'])
    expectRefused(await recipe('PostgreSQL'), /type json/)
  })

  test("Message DB's messages arrive whole", async () => {
    await table('jsonb')
    await postgres.query(`CREATE SCHEMA message_store;
      CREATE TABLE message_store.messages AS SELECT id AS global_position, uuid AS id, aggregate AS stream_name,
        type, data, '${TIME}'::timestamp AS time, CASE id WHEN 1 THEN '{"by":"ada"}'::jsonb END AS metadata FROM events`)
    expectWhole(await recipe('Message DB'), { by: 'ada' })
  })

  const messages = async () => {
    await table('jsonb')
    await postgres.query(`DROP TABLE IF EXISTS emt_messages;
      CREATE TABLE emt_messages AS SELECT 5 * id AS global_position, aggregate AS stream_id, type AS message_type,
        'same' AS message_id, data AS message_data, '{"by":"ada"}'::jsonb AS message_metadata, created_at AS created,
        'emt:default' AS partition, false AS is_archived FROM events`)
  }

  test("Emmett's messages arrive whole despite a repeated id, and its checkpoints can be translated", async () => {
    await messages()
    const result = await recipe('Emmett on PostgreSQL')
    expectWhole(result, { by: 'ada', messageId: 'same' })
    await postgres.query(
      "CREATE TABLE emt_processors AS SELECT 'mails' AS processor_id, '0000000000000000005' AS last_processed_checkpoint",
    )
    const [row] = await postgres.query(/```sql\n(.*?)```/s.exec(guideOf('from-emmett'))?.[1] ?? '')
    const { events } = await emmettStore(result.store).readStream('order-1')
    expect(row?.count).toBe(String(events[0]?.metadata.globalPosition))
  })

  test.each(['is_archived = true', "partition = 'other'"])(
    "Emmett's table is refused if a row has %s",
    async (change) => {
      await messages()
      await postgres.query(`UPDATE emt_messages SET ${change} WHERE global_position = 10`)
      expectRefused(await recipe('Emmett on PostgreSQL'), /archived messages or several partitions/)
    },
  )
})

test.skipIf(!find('sqlite3', [])).each(['TEXT', 'BLOB'])(
  "SQLite's %s arrives whole",
  async (type) => {
    const folder = temporaryFolder()
    const rows = PAYLOADS.map(
      (data, nth) =>
        `(${nth}, 'u${nth}', 'order-1', 'placed', CAST('${data}' AS ${type}), '${TIME.replace('T', ' ')}', 'ada')`,
    )
    spawnSync('sqlite3', [
      join(folder, 'shop.db'),
      `CREATE TABLE events (id, uuid, aggregate, type, data, created_at, "made by"); INSERT INTO events VALUES ${rows}`,
    ])
    expectWhole(await run('SQLite', undefined, folder), { id: 0, 'made by': 'ada' })
  },
)

const hasPython =
  find('python3', []) && spawnSync('python3', ['-c', 'zip(strict=True)']).status === 0

describe.skipIf(!hasPython)('a CSV file', () => {
  const [HEADER, ROW] = ['id,aggregate,type,created_at,note', `1,order-1,placed,${TIME}Z,`]
  const recipe = (content: string | Buffer) => {
    const folder = temporaryFolder()
    writeFileSync(join(folder, 'events.csv'), content)
    return run('CSV', undefined, folder)
  }

  test('arrives as a spreadsheet has saved it', async () => {
    const { status, events } = await recipe(
      `\ufeff${HEADER}\r\n${ROW}"007, ""Zoë""\r\nB"\r\n,,,,\r\n\r\n`,
    )
    expect([status, events.map(({ payload }) => payload)]).toEqual([
      0,
      [{ note: '007, "Zoë"\r\nB' }],
    ])
  })

  test.each([
    [`${HEADER}\n${ROW}a,b`, /longer/],
    [`${HEADER},note\n${ROW}a,b`, /same name/],
    [`${HEADER}\n${ROW}"a`, /end of data/],
    [Buffer.from(`${HEADER}\n${ROW}Zoë\n`, 'latin1'), /decode/],
  ])('is refused if a cell would be lost or changed (%#)', async (content, reason) => {
    expectRefused(await recipe(content), reason)
  })
})
