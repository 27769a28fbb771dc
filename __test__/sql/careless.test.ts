// Every event is applied once whatever `apply` does, with each driver and with the manual's adapters.
// @module-tag slow
import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest'
import { hasPostgres, type Postgres, startPostgres } from '../helpers/journal-servers.js'
import { hasTools } from '../helpers/tools.js'
import { blocks } from '../server/documented.js'

vi.setConfig({ testTimeout: 90_000 })

const PROGRAM = fileURLToPath(new URL('careless.mjs', import.meta.url))
const [KYSELY, DRIZZLE] =
  blocks('guides/query-builders.md', 'js').match(/^const adapter = \{.*?^\}/gms) ?? []

const applied = { rows: '0,1,2', failures: 0, stops: 0 }
const retried = { ...applied, failures: 1 }
const stopped = { ...applied, stops: 1 }

async function expectOnce(setup: Record<string, unknown>): Promise<void> {
  const { stdout } = await promisify(execFile)(process.execPath, [PROGRAM, JSON.stringify(setup)], {
    timeout: 80_000,
  })
  expect(JSON.parse(stdout)).toEqual({
    'Promise.all': retried,
    unawaited: retried,
    'unawaited chain': applied,
    'list of promises': applied,
    'used during the retry': retried,
    'used after the commit': stopped,
    'swallowed error': retried,
    'queued behind an error': retried,
    ROLLBACK: retried,
    COMMIT: retried,
    'DELETE FROM tetralog_projections': retried,
    'DROP TABLE tetralog_projections': retried,
    nested: retried,
    batch: retried,
    unsent: 'adapterSource' in setup ? retried : undefined,
    ...(setup.builder === 'kysely' && {
      'unsent table': retried,
      'unsent in a schema': retried,
      'shared builders': applied,
      'unsent from a shared builder': retried,
      'schema changes': applied,
    }),
  })
}

test('node-sqlite3-wasm', () => expectOnce({ driver: 'node-sqlite3-wasm', builder: 'none' }))

test.runIf(hasTools).each([
  { driver: 'node:sqlite', builder: 'none' },
  { driver: 'better-sqlite3', builder: 'none' },
  { driver: 'better-sqlite3', builder: 'drizzle' },
  {
    driver: 'better-sqlite3',
    builder: 'kysely',
    adapterSource: KYSELY?.replace(/.*SET LOCAL.*/, ''),
  },
])('$driver with the builder $builder (needs __test__/tools)', (setup) => expectOnce(setup))

const refusalOf = (adapter: string) => {
  // An unhandled rejection must not pass for the refusal.
  const adapterSource = `process.on('unhandledRejection', () => process.exit(2))
    process.on('uncaughtException', (error) => setImmediate(() => { console.error(error); process.exit(1) }))
    const adapter = ${adapter}`
  return expect(expectOnce({ driver: 'better-sqlite3', builder: 'drizzle', adapterSource })).rejects
}

describe.runIf(hasTools)('Drizzle on better-sqlite3 (needs __test__/tools)', () => {
  test.each([
    '(work) => db.transaction(work)',
    '(work) => db.transaction(async (tx) => { await work(tx) })',
    'async (work) => await db.transaction(async (tx) => { await work(tx) })',
  ])('is refused as the adapter %s', (transaction) =>
    refusalOf(`{ transaction: ${transaction}, query: async (tx, text) => tx.all(text) }`).toThrow(
      'pass the database itself',
    ),
  )

  test('is refused as the database', () => refusalOf('db').toThrow("pass the driver's database"))
})

describe.runIf(hasPostgres && hasTools)('PostgreSQL (needs __test__/tools)', () => {
  let postgres: Postgres
  beforeAll(async () => {
    postgres = await startPostgres({ settings: { fsync: 'off' } })
  }, 90_000)
  afterAll(() => postgres.stop())

  test.each([
    ['pg', { builder: 'none' }],
    ['Drizzle on a connection of the pool', { builder: 'drizzle' }],
    ['the adapter for Drizzle', { builder: 'drizzle', adapterSource: DRIZZLE }],
    ['the adapter for Kysely', { builder: 'kysely', adapterSource: KYSELY }],
  ])('%s', async (_, setup) => {
    await postgres.query('DROP TABLE IF EXISTS tetralog_projections')
    await expectOnce({ ...setup, driver: 'pg', address: postgres.connectionString })
  })
})
