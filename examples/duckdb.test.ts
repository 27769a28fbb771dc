// The SQL of docs/guides/analytics.md, run by DuckDB on a real export.
// @module-tag slow
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { hasTools, toolModule } from '../__test__/helpers/tools.js'
import { uncheckedJson } from '../__test__/helpers/unreadable.js'
import { generateKey, Store } from '../index.js'

type Row = Record<string, unknown>

/** The part of @duckdb/node-api that is used here. Its own types are missing unless it is installed. */
interface Connection {
  runAndReadAll(sql: string): Promise<{ getRowObjectsJS(): Row[] }>
  closeSync(): void
}

const page = readFileSync(new URL('../docs/guides/analytics.md', import.meta.url), 'utf8')
const blocks = [...page.matchAll(/^```sql\n([^`]*)^```/gm)].map(([, sql = '']) => sql)
const [view = '', byCoupon = '', attachments = ''] = blocks
const FILE = 'events.ndjson.zst'

/** More than DuckDB samples. */
const EARLY = 25_000
const json = (text: string) => ({ contentType: 'application/json', payload: Buffer.from(text) })

async function exportInto(folder: string): Promise<void> {
  const personal = {
    registered: { subject: 'entity', except: ['plan'] },
    moved: { subject: 'entity' },
  } as const
  await using vault = await Store.memory()
  const clear = ['placed', 'attached', 'posted']
  await using store = await Store.memory({
    encryption: { keys: generateKey(), vault, personal, clear },
  })
  const order = (name: string | number) => ({ entity: `order:${name}`, fact: 'placed' })
  const attached = { entity: 'order:1', fact: 'attached' }
  await store.append(
    Array.from({ length: EARLY }, (_, n) => ({ ...order(n), payload: { total: 2 } })),
  )
  await store.append([
    { ...order('late'), payload: { total: 7, coupon: 'SPRING' }, metadata: { by: 'ada' } },
    { ...order('redacted'), payload: { total: 100 }, metadata: { by: 'ada' } },
    { ...order('trimmed'), payload: { total: 100, name: 'Ada' } },
    { ...order('deleted'), payload: { total: 100 } },
    { entity: 'posts', fact: 'posted', ...json('{"author":1420000000000000001}') },
    { entity: 'posts', fact: 'posted', ...json('{"author":18446744073709551615}') },
    { ...attached, payload: 'Grüße, "Ada"\n' },
    { ...attached, payload: Buffer.from([0, 255]), clock: Buffer.from([1]) },
    { ...attached, ...uncheckedJson(Buffer.from([254])) },
    { ...attached, payload: { base64: 'AA==' }, metadata: { base64: 'AA==' } },
    { entity: 'customer:1', fact: 'registered', payload: { plan: 'pro', name: 'Ada' } },
    { entity: 'customer:2', fact: 'registered', payload: { plan: 'pro', name: 'Bob' } },
    { entity: 'customer:1', fact: 'moved', payload: { town: 'Oslo' } },
  ])
  await store.redact('order:redacted')
  await store.redact('order:trimmed', { members: ['name'] })
  await store.delete('order:deleted')
  await store.erase('customer:2')
  for (const ending of ['', '.zst', '.gz'])
    await store.export(join(folder, `events.ndjson${ending}`))
}

test('every block of SQL on the page has a test', () => expect(blocks).toHaveLength(3))

describe.skipIf(!hasTools)('the recipe for DuckDB (needs __test__/tools)', () => {
  let folder: string
  let connection: Connection
  const rows = async (sql: string) => (await connection.runAndReadAll(sql)).getRowObjectsJS()

  beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), 'tetralog-duckdb-'))
    await exportInto(folder)
    const { DuckDBInstance } = await import(toolModule('@duckdb/node-api'))
    const settings = { autoinstall_known_extensions: 'false', autoload_known_extensions: 'false' }
    connection = await (await DuckDBInstance.create(':memory:', settings)).connect()
    await rows(`SET file_search_path = '${folder}'`)
    await rows(view.replace('CREATE VIEW', 'CREATE TABLE'))
  }, 120_000)

  afterAll(() => {
    connection?.closeSync()
    rmSync(folder, { recursive: true, force: true })
  })

  test('names every field of an export', async () => {
    const lines = readFileSync(join(folder, 'events.ndjson'), 'utf8').trimEnd().split('\n')
    const fields = new Set(lines.flatMap((line) => Object.keys(JSON.parse(line))))
    const columns = (await rows('DESCRIBE events')).map((column) => column.column_name)
    expect(new Set(columns)).toEqual(fields)
  })

  test.each(['events.ndjson', 'events.ndjson.gz', FILE])('reads %s as a view', async (name) => {
    await rows(
      view.replace('CREATE VIEW events', 'CREATE OR REPLACE VIEW other').replace(FILE, name),
    )
    expect(await rows('SELECT count(*) AS n FROM (FROM other INTERSECT FROM events)')).toEqual([
      { n: BigInt(EARLY + 12) },
    ])
  })

  test('finds the late fields that sampling misses', async () => {
    expect(await rows(byCoupon)).toEqual([
      { coupon: 'SPRING', orders: 1n, total: 7n },
      { coupon: null, orders: BigInt(EARLY), total: BigInt(2 * EARLY) },
    ])
    expect(await rows(`SELECT entity FROM events WHERE (metadata->>'by') = 'ada'`)).toEqual([
      { entity: 'order:late' },
    ])

    const guessed = await rows(`DESCRIBE FROM read_ndjson('${FILE}')`)
    const types = Object.fromEntries(guessed.map((each) => [each.column_name, each.column_type]))
    expect(types.payload).toBe('STRUCT(total BIGINT)')
    for (const name of ['metadata', 'redacted', 'payloadIs']) expect(types).not.toHaveProperty(name)
    await expect(rows(`FROM read_ndjson('${FILE}')`)).rejects.toThrow('unknown key "coupon"')
    // The remedy that this error suggests drops the field without a word.
    const ignoring = `SELECT payload FROM read_ndjson('${FILE}', ignore_errors = true)`
    expect(await rows(`${ignoring} WHERE entity = 'order:late'`)).toEqual([
      { payload: { total: 7n } },
    ])
  })

  test('keeps every digit of long integers', async () => {
    const sql = `SELECT (payload->>'author')::UBIGINT AS author FROM events WHERE fact = 'posted'`
    expect(await rows(`${sql} ORDER BY position`)).toEqual([
      { author: 1420000000000000001n },
      { author: 18446744073709551615n },
    ])
  })

  test('decodes text and bytes, and leaves JSON that looks like bytes alone', async () => {
    const decoded = (await rows(attachments)).map(({ text, bytes }) => [
      text,
      bytes && [...(bytes as Uint8Array)],
    ])
    expect(decoded).toEqual([
      ['Grüße, "Ada"\n', null],
      [null, [0, 255]],
      [null, [254]],
      [null, null],
    ])
  })

  test('shows what is left of redacted events, and no deleted one', async () => {
    const range = `position BETWEEN ${EARLY + 1} AND ${EARLY + 3}`
    const sql = `SELECT entity, redacted, payload, metadata FROM events WHERE ${range}`
    expect(await rows(`${sql} ORDER BY position`)).toEqual([
      { entity: 'order:redacted', redacted: true, payload: null, metadata: null },
      { entity: 'order:trimmed', redacted: true, payload: '{"total":100}', metadata: null },
    ])
  })

  test('shows only the clear fields of encrypted events, erased or not', async () => {
    const sql = `SELECT contentType, json_keys(payload) AS keys FROM events WHERE entity LIKE 'customer:%'`
    const partly = {
      contentType: 'application/vnd.tetralog.encrypted+json',
      keys: ['plan', '$encrypted'],
    }
    expect(await rows(`${sql} ORDER BY position`)).toEqual([
      partly,
      partly,
      { contentType: 'application/vnd.tetralog.encrypted', keys: ['base64'] },
    ])
  })
})
