// Replicas restart by themselves, so one may start at any stage of the restore of a dump.
// @module-tag slow
import { execFile } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { promisify } from 'node:util'
import { describe, expect, test, vi } from 'vitest'
import { generateKey, type Store } from '../../index.js'
import { atEnd } from '../helpers/cleanup.js'
import { find, hasPostgres } from '../helpers/journal-servers.js'
import { temporaryFolder } from '../helpers/stores.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { Home, WAIT } from './homes.js'
import { failureOf, problemOf } from './nodes.js'
import { appendWithRow, entitiesOf, event, withPostgres } from './with-rows.js'

vi.setConfig({ testTimeout: 120_000 })
allowWarnings('COPY_SET_ASIDE', ...OUTAGE_WARNINGS)

/** There are more than an early node writes entries, so that a pruned journal has none of its numbers. */
const IDS = Array.from({ length: 20 }, (_, n) => `a${10 + n}`)
const encryption = { keys: generateKey(), personal: { noted: { subject: 'entity' } } } as const
const UNFINISHED = {
  code: 'ERR_JOURNAL',
  reason: 'away',
  message: expect.stringMatching(/a restore of the database has not finished/),
}

/** The manual's command that begins with the name of a program. */
const commandOf = (program: string): string =>
  new RegExp(`^${program} .*`, 'm').exec(
    readFileSync(new URL('../../docs/operating/cluster.md', import.meta.url), 'utf8'),
  )?.[0] as string

describe.runIf(hasPostgres && find('pg_restore', []))('the restore of a dump', () => {
  const postgres = withPostgres()

  /** Dumps a store with an event and a row for each id, and returns an empty database for it. */
  async function dumped({ isPruned = false, options = '', given = {} } = {}) {
    const [source, cwd] = [new Home(await postgres.database()), temporaryFolder()]
    const shellAt = ({ database }: Home, command: string) =>
      promisify(execFile)('sh', ['-c', command], {
        cwd,
        env: { ...process.env, DATABASE_URL: database.url },
      })
    const store = await source.open(isPruned ? { keepMs: 300 } : given)
    for (const id of IDS) await appendWithRow(store, id)
    if (isPruned) await source.pruned()
    await store.close()
    await shellAt(source, `${commandOf('pg_dump')} ${options}`)

    const home = new Home(await postgres.database())
    await home.database.pool.query('DROP TABLE rows')
    const shell = (command: string) => shellAt(home, command)
    return {
      home,
      shell,
      restore: (flags = '') => shell(`pg_restore ${flags} --dbname "$DATABASE_URL" shop.dump`),
      contents: () =>
        home.database.values('SELECT (name, n, hash)::text FROM tetralog_journal ORDER BY 1'),
      async expectRestored(node: Store) {
        await appendWithRow(node, 'c')
        expect(await home.database.agreed(node)).toEqual([...IDS, 'c'])
      },
    }
  }

  test('keeps starting nodes out until it has finished', async () => {
    const { home, shell, restore, contents, expectRestored } = await dumped({
      options: '--inserts',
    })
    const { stdout } = await shell('pg_restore --data-only --file - shop.dump')
    const inserts = stdout.split('\n').filter((line) => line.startsWith('INSERT'))
    const stages = [
      () => restore('--section pre-data'),
      // The program's rows, a part of the journal, and the rest of it.
      ...[[0, IDS.length], [IDS.length, IDS.length + 10], [IDS.length + 10]].map(
        (range) => () => home.database.pool.query(inserts.slice(...range).join('\n')),
      ),
    ]
    // A node that waited for the restore would outlast the test.
    const journalTimeoutMs = 600_000
    for (const stage of stages) {
      await stage()
      const before = await contents()
      const folder = temporaryFolder()
      for (const options of [{}, { create: false }, { folder }, { folder, shared: true }])
        expect(await failureOf(home.open({ ...options, journalTimeoutMs }))).toMatchObject(
          UNFINISHED,
        )
      expect(await contents()).toEqual(before)
    }
    await restore('--section post-data')
    await expectRestored(await home.open())
  })

  test('keeps out connections that were open before it began', async () => {
    const { home, restore, contents, expectRestored } = await dumped()
    await restore()
    const folder = temporaryFolder()
    const node = await home.open({ folder, journalTimeoutMs: 5000 })
    const [idle, starting] = [home.journal(), home.journal({ name: 'other' })]
    for (const journal of [idle, starting]) atEnd(() => journal.close())
    expect(await starting.put(2, Buffer.from('x'), Buffer.alloc(32))).toBe(false)
    await idle.read(0)
    let before: unknown[] = []
    // The table's constraint goes while a transaction is running, and before its entry is inserted.
    const transaction = async () => {
      await home.database.pool.query(
        'ALTER TABLE tetralog_journal DROP CONSTRAINT tetralog_journal_pkey',
      )
      before = await contents()
    }
    for (const call of [
      () => node.append(event('x'), { transaction }),
      () => idle.read(0),
      () => starting.put(1, Buffer.from('x'), new Uint8Array()),
    ])
      expect(await failureOf(call())).toMatchObject(UNFINISHED)
    await expect.poll(() => problemOf(node), WAIT).toMatchObject({ message: UNFINISHED.message })
    expect(await contents()).toEqual(before)

    await home.database.pool.query('ALTER TABLE tetralog_journal ADD PRIMARY KEY (name, n)')
    await expect.poll(() => problemOf(node), WAIT).toBeUndefined()
    await expectRestored(node)
  })

  test('in one transaction makes a starting node wait, or say why it cannot start', async () => {
    const { home, shell, expectRestored } = await dumped()
    const { stdout } = await shell('pg_restore --schema-only --file - shop.dump')
    const client = await home.database.pool.connect()
    atEnd(async () => client.release(true))
    await client.query(`BEGIN; ${stdout.replaceAll(/^\\.*/gm, '')}`)
    const { code, message } = await failureOf(home.open())
    expect([code, message]).toEqual(['ERR_JOURNAL', expect.stringContaining('a restore')])
    await client.query('ROLLBACK')
    await shell(commandOf('pg_restore'))
    await expectRestored(await home.open())
  })

  for (const isPruned of [false, true]) {
    test(`with the manual's command replaces the store of early nodes, pruned: ${isPruned}`, async () => {
      const { home, shell, contents, expectRestored } = await dumped({ isPruned })
      const folder = temporaryFolder()
      const early = [await home.open(), await home.open({ folder })]
      await shell(commandOf('pg_restore'))
      const restored = await contents()
      for (const node of early) {
        expect(await failureOf(node.append(event('x')))).toMatchObject({ code: 'ERR_JOURNAL' })
        expect(await failureOf(entitiesOf(node))).toMatchObject({ code: 'ERR_JOURNAL' })
        await expect
          .poll(() => problemOf(node), WAIT)
          .toMatchObject({ message: expect.stringMatching(/restart/i) })
        await node.close()
      }
      expect(await contents()).toEqual(restored)
      await expectRestored(await home.open())
      expect(await entitiesOf(await home.open({ folder }))).toEqual([...IDS, 'c'])
    })

    test(`with another command fails, and adds nothing to an early store, pruned: ${isPruned}`, async () => {
      const { home, restore, contents } = await dumped({ isPruned })
      await (await home.open()).close()
      const before = await contents()
      await expect(restore()).rejects.toThrow(/COPY failed for table "tetralog_journal"/)
      expect(await contents()).toEqual(before)
    })
  }

  test('replaces the default vault of an early node too', async () => {
    const { home, shell, expectRestored } = await dumped({ given: { encryption } })
    const folder = temporaryFolder()
    const early = await home.open({ folder, encryption })
    await shell(commandOf('pg_restore'))
    await early.close()
    const node = await home.open({ folder, encryption })
    await expectRestored(node)
    expect(await node.latest('a10')).toMatchObject({ payload: {} })
  })

  test('row by row into an early store leaves one that no node opens', async () => {
    const { home, restore } = await dumped({ isPruned: true, options: '--inserts' })
    await (await home.open()).close()
    await expect(restore()).rejects.toThrow(/duplicate key/)
    expect(await failureOf(home.open())).toMatchObject({ code: 'ERR_JOURNAL' })
  })
})
