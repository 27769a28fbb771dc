// The journals and SQL checkpoints that each release has written, replayed into real servers.

import { readdirSync } from 'node:fs'
import { jetstreamManager } from '@nats-io/jetstream'
import sqlite from 'node-sqlite3-wasm'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { type Journal, Store } from '../../index.js'
import { natsJournal } from '../../src/cluster/journals/nats.js'
import { postgresJournal } from '../../src/cluster/journals/postgres.js'
import { projectInto } from '../../src/sql/index.js'
import {
  hasNats,
  hasPostgres,
  type Postgres,
  startNats,
  startPostgres,
} from '../helpers/journal-servers.js'
import { rejectedArgument } from '../helpers/refusals.js'
import { openStore, positions, temporaryFolder } from '../helpers/stores.js'
import { shrinkTimeouts } from '../helpers/timeouts.js'
import { allowWarnings } from '../helpers/warnings.js'
import { counter, filtersFor, rowPerEvent } from './application.mjs'
import { expectToContinue } from './continuing.js'
import { Fixture, releasesWith, slowUnlessNewest } from './fixtures.js'

allowWarnings('JOURNAL_UNSAFE')

let postgres: Postgres

beforeAll(async () => {
  if (hasPostgres) postgres = await startPostgres()
}, 120_000)
afterAll(() => postgres?.stop())

async function restorePostgres(fixture: Fixture): Promise<string> {
  await postgres.query('DROP SCHEMA IF EXISTS public, north CASCADE; CREATE SCHEMA public')
  await postgres.query(fixture.text('postgres.sql'))
  return postgres.connectionString
}

/** Each puts the journal of a fixture into its server, and returns a function that connects to it. */
const JOURNALS: Record<'postgres' | 'nats', (fixture: Fixture) => Promise<() => Journal>> = {
  async postgres(fixture) {
    const connectionString = await restorePostgres(fixture)
    return () => postgresJournal({ name: 'shop', connectionString })
  },
  async nats(fixture) {
    const { servers, connect, stop } = await startNats()
    onTestFinished(stop)
    const { config, messages } = JSON.parse(fixture.text('nats.json'))
    const connection = await connect()
    const manager = await jetstreamManager(connection)
    await manager.streams.add(config)
    for (const { subject, data } of messages)
      await manager.jetstream().publish(subject, Buffer.from(data, 'hex'))
    await connection.close()
    return () => natsJournal({ name: 'shop', servers })
  },
}

describe.each(releasesWith('clusters'))('a cluster of %s', (release) => {
  for (const [kind, isInstalled] of [
    ['postgres', hasPostgres],
    ['nats', hasNats],
  ] as const)
    test.runIf(isInstalled)(
      `continues over ${kind} on current, lagging and empty directories`,
      slowUnlessNewest(release),
      async () => {
        const fixture = new Fixture(release, kind)
        const journal = await JOURNALS[kind](fixture)
        const open = async (folder: string) => {
          const node = await openStore(folder, { journal: journal() })
          await node.sync()
          return node
        }
        const folders = [temporaryFolder(), fixture.path('lagging'), fixture.path('store')]
        const nodes = await Promise.all(folders.map(open))
        for (const node of nodes) await fixture.expectReadings(node)
        const chosen = kind === 'postgres' ? 0 : 2
        await nodes[chosen]?.close()
        await expectToContinue(fixture, () => open(folders[chosen] as string))
        for (const [nth, node] of nodes.toSpliced(chosen, 1).entries()) {
          const { state } = await node.execute(counter('hot'), 'hot', () => ({ fact: 'counted' }))
          expect(state).toBe(7 + nth)
          expect((await node.verify()).ok).toBe(true)
        }
      },
    )

  test.runIf(hasPostgres)(
    'moves into PostgreSQL, after which no directory is needed',
    { tags: 'slow' },
    async () => {
      shrinkTimeouts({ report: 1000, nodeStart: 500 })
      const fixture = new Fixture(release, 'postgres')
      const settings = { name: 'shop', connectionString: await restorePostgres(fixture) }
      const entries = `SELECT min(n)::int AS first, max(n)::int AS last FROM tetralog_journal WHERE name = 'shop'`
      const [before] = await postgres.query(entries)
      const journal = postgresJournal({ ...settings, keepMs: 300 })
      const upgraded = await openStore(fixture.path('store'), { journal })
      await expect
        .poll(async () => (await postgres.query(entries))[0]?.first, { timeout: 25_000 })
        .toBeGreaterThan(before?.last as number)
      await upgraded.close()
      await using replica = await Store.open({ journal: postgresJournal(settings) })
      await fixture.expectReadings(replica)
      const lagging = await openStore(fixture.path('lagging'), {
        journal: postgresJournal(settings),
      })
      await fixture.expectReadings(lagging)
      expect(readdirSync(fixture.path('lagging')).join()).not.toContain('set-aside')
    },
  )
})

describe.each(releasesWith('sql'))('the SQL projections of %s', (release) => {
  async function expectEachOnce(
    fixture: Fixture,
    database: sqlite.Database | pg.Pool,
    rowsOf: (text: string) => Promise<unknown[]>,
  ) {
    const store = await openStore(fixture.path('store'))
    await fixture.expectReadings(store)
    for (const filter of filtersFor('sql', fixture.has)) {
      for (const event of [filter.miss, filter.hit(3)]) await store.append(event)
      const old = { ...rowPerEvent(filter), reset: () => expect.unreachable() }
      await rejectedArgument(() => projectInto(store, database, old as never), 'options.remove')
      const options = { ...old, remove: () => expect.unreachable() }
      await using projection = await projectInto(store, database as pg.Pool, options)
      await projection.upTo()
      const rows = await rowsOf(`SELECT position FROM ${options.name} ORDER BY position`)
      expect(rows).toHaveLength(4)
      const matching = positions(await store.query(filter.match).toArray())
      expect(rows).toEqual(matching.map((position) => ({ position })))
    }
  }

  test('apply each event once in SQLite', async () => {
    const fixture = new Fixture(release, 'sql')
    const database = new sqlite.Database(fixture.path('tables.sqlite'))
    onTestFinished(() => database.close())
    database.exec('PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL')
    await expectEachOnce(fixture, database, async (text) => database.all(text))
  })

  test.runIf(hasPostgres)('apply each event once in PostgreSQL', async () => {
    const fixture = new Fixture(release, 'sql')
    const pool = new pg.Pool({ connectionString: await restorePostgres(fixture) })
    onTestFinished(() => pool.end())
    await expectEachOnce(fixture, pool, postgres.query)
  })
})

test.runIf(hasPostgres)(
  'a projection of 0.2.0 finds its checkpoint in another schema than its tables',
  async () => {
    const fixture = new Fixture('0.2.0', 'sql-schemas')
    const pool = new pg.Pool({
      connectionString: await restorePostgres(fixture),
      options: '-c search_path=north,public',
    })
    onTestFinished(() => pool.end())
    const store = await openStore(fixture.path('store'))
    const options = {
      ...rowPerEvent({ name: 'in-north', match: {} }),
      reset: () => expect.unreachable(),
      remove: () => expect.unreachable(),
    }
    await using projection = await projectInto(store, pool, options)
    await projection.upTo(await store.append({ entity: 'item', fact: 'noted' }))
    expect(await postgres.query('SELECT * FROM north.in_north ORDER BY 1')).toEqual(
      [0, 1, 2].map((position) => ({ position })),
    )
  },
)
