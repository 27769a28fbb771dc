// After a restore or a failover the database wins, and rows and events agree. Writes that it has lost are set aside.
// @module-tag slow

import { execFileSync } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { existsSync, mkdirSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { generateKey, type Journal, Store } from '../../index.js'
import { hasPostgres, type Postgres, startPostgres } from '../helpers/journal-servers.js'
import { temporaryFolder } from '../helpers/stores.js'
import { shrinkTimeouts } from '../helpers/timeouts.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { codesOf, Home, WAIT } from './homes.js'
import { failureOf, filesWith, problemOf } from './nodes.js'
import { appendWithRow, Database, entitiesOf, event, withPostgres } from './with-rows.js'

vi.setConfig({ testTimeout: 120_000 })
allowWarnings('COPY_SET_ASIDE', 'JOURNAL_UNSAFE', ...OUTAGE_WARNINGS)

const keepMs = 300
const hiddenIn = (folder: string) =>
  readdirSync(folder).filter((name) => /^\.(replaced|set-aside|obsolete)-/.test(name))

/** Appends events with rows until it is stopped, and then returns the acknowledged ones. */
function startWriting(...nodes: Store[]) {
  const acknowledged: string[] = []
  let isWriting = true
  const writing = nodes.map(async (node) => {
    while (isWriting) {
      const id = randomUUID()
      await appendWithRow(node, id).then(
        () => acknowledged.push(id),
        () => {},
      )
      await setTimeout(5)
    }
  })
  const stop = async () => {
    isWriting = false
    await Promise.all(writing)
    return acknowledged
  }
  onTestFinished(async () => void (await stop()))
  const progress = (goal = acknowledged.length + 20) =>
    expect.poll(() => acknowledged.length, WAIT).toBeGreaterThan(goal)
  return { stop, progress }
}

describe.runIf(hasPostgres)('a directory', () => {
  const postgres = withPostgres()
  const newHome = async () => new Home(await postgres.database())
  const loseAfter = (home: Home, n: number) =>
    home.database.pool.query(`DELETE FROM tetralog_journal WHERE name = 'shop' AND n > ${n}`)

  for (const shared of [false, true])
    test(`that is merely behind is replaced, shared: ${shared}`, async () => {
      const [home, folder] = [await newHome(), temporaryFolder()]
      const away = await home.open({ folder, shared })
      await away.append([event('a'), event('gone')])
      await away.delete('gone')
      await away.close()
      const store = await home.open({ keepMs })
      await store.append(event('b'))
      await store.compact()
      await home.pruned()
      const opening = [shared, shared].map(() => shared && home.open({ folder, shared }))
      const back = await home.open({ folder, shared, create: false })
      await Promise.all(opening)
      await back.append(event('c'))
      expect(await entitiesOf(back)).toEqual(['a', 'b', 'c'])
      expect(hiddenIn(folder)).toEqual([])
      expect(await back.problems()).toEqual([])
    })

  for (const shared of [false, true])
    test(`whose default vault alone has lost entries fails its health check, shared: ${shared}`, async () => {
      allowWarnings('VAULT_FAILING')
      const home = new Home(await postgres.database())
      const personal = { noted: { subject: 'entity' } } as const
      const encryption = { keys: generateKey(), personal }
      const options = { folder: temporaryFolder(), shared, encryption }
      const node = await home.open(options)
      await node.append(event('a'))
      const { url } = await node.serve({ port: 0 })
      // This blocks the program's thread, which only the server of a shared directory can do without.
      const probe = `fetch('${url}/health/ready').then(({ status }) => console.log(status))`
      if (shared)
        expect(`${execFileSync(process.execPath, ['-e', probe], { timeout: 20_000 })}`).toMatch(
          '200',
        )
      const last = await home.last('shop/vault')
      // The entry that is lost is a heartbeat.
      await expect.poll(() => home.last('shop/vault'), WAIT).toBeGreaterThan(last)
      await home.database.pool.query(
        `LOCK tetralog_journal; DELETE FROM tetralog_journal WHERE name = 'shop/vault' AND n > ${last}`,
      )
      await expect
        .poll(() => problemOf(node), WAIT)
        .toEqual({ reason: 'shortened', message: expect.stringMatching(/^In the vault: /) })
      expect(await codesOf(node)).not.toContain('JOURNAL_FAILING')
      await expect.poll(async () => (await fetch(`${url}/health/ready`)).status, WAIT).toBe(503)
      await node.close()

      const restarted = await home.open(options)
      await restarted.append(event('b'))
      expect(await problemOf(restarted)).toBeUndefined()
    })

  test('finishes the interrupted removal of a former copy', async () => {
    const [home, folder] = [await newHome(), temporaryFolder()]
    await (await home.open({ folder })).close()
    mkdirSync(join(folder, '.obsolete-20270101T000000000Z', 'segments'), { recursive: true })
    const back = await home.open({ folder })
    expect([hiddenIn(folder), await back.problems()]).toEqual([[], []])
  })

  for (const isPruned of [false, true])
    test(`with writes that the database lacks is set aside, pruned since: ${isPruned}`, async () => {
      const [home, folder] = [await newHome(), temporaryFolder()]
      const first = await home.open({ folder })
      await first.append(event('a'))
      const last = await home.last()
      await first.append(event('late', { mark: 'only-here' }))
      await first.close()
      await loseAfter(home, last)
      const other = await home.open({ keepMs: isPruned ? keepMs : 3_600_000 })
      if (isPruned) await other.append([event('b'), event('c')]).then(() => home.pruned())
      if (isPruned) await home.pruned()

      const back = await home.open({ folder })
      expect(await entitiesOf(back)).toEqual(isPruned ? ['a', 'b', 'c'] : ['a'])
      const [name = ''] = hiddenIn(folder)
      for (const node of [back, other])
        await expect
          .poll(() => node.problems(), WAIT)
          .toEqual([
            { code: 'COPY_SET_ASIDE', message: expect.stringContaining(join(folder, name)) },
          ])
      const aside = await Store.open(join(folder, name), { readOnly: true })
      expect(await aside.version('late').finally(() => aside.close())).toBe(0)
      rmSync(join(folder, name), { recursive: true })
      await expect.poll(() => codesOf(other), WAIT).toEqual([])
    })

  test('that is temporary and ahead stays, even once the journal is pruned past it', async () => {
    const home = await newHome()
    const ahead = await home.open()
    const last = await home.last()
    await ahead.append(event('late', { mark: 'only-here' }))
    await loseAfter(home, last)
    await expect.poll(() => codesOf(ahead), WAIT).toContain('COPY_SET_ASIDE')
    shrinkTimeouts({ nodeAway: 2000 })
    await (await home.open({ keepMs })).append(event('a'))
    await expect.poll(async () => (await problemOf(ahead))?.reason, WAIT).toBe('behind')
    await ahead.close()
    expect(filesWith(home.temporary, 'only-here')).toHaveLength(1)
  })

  test('that is temporary is deleted if the journal only has an unreadable entry', async () => {
    const home = await newHome()
    const node = await home.open()
    await home.database.pool.query(
      `INSERT INTO tetralog_journal SELECT name, n + 1, hash, substring(item FOR 40)
       FROM tetralog_journal WHERE name = 'shop' ORDER BY n DESC LIMIT 1`,
    )
    await expect.poll(async () => (await problemOf(node))?.reason, WAIT).toBe('changed')
    await node.close()
    expect(await failureOf(home.open())).toMatchObject({ code: 'ERR_JOURNAL' })
    expect(home.nodeFolders()).toEqual([])
  })

  test('of a node that was killed before it had applied anything is replaced', async () => {
    const [home, folder] = [await newHome(), temporaryFolder()]
    await (await home.open()).close()
    // The store is created after the first read of entry 1, and its applied index is saved after the second.
    const journal = home.journal()
    const read: Journal['read'] = (...args) =>
      existsSync(join(folder, 'MANIFEST'))
        ? Promise.reject(new Error('lost'))
        : journal.read(...args)
    await failureOf(Store.open(folder, { journal: { ...journal, read }, journalTimeoutMs: 1 }))
    expect(existsSync(join(folder, 'MANIFEST'))).toBe(true)
    await (await home.open({ keepMs })).append(event('a'))
    await home.pruned()
    expect(await entitiesOf(await home.open({ folder }))).toEqual(['a'])
    expect(hiddenIn(folder)).toEqual([])
  })

  test('whose move was interrupted is replaced all the same', async () => {
    const [home, folder] = [await newHome(), temporaryFolder()]
    const first = await home.open({ folder })
    await first.append(event('a', { mark: 'in-both' }))
    await first.close()
    mkdirSync(join(folder, '.moving'))
    writeFileSync(join(folder, '.moving/.extent'), '')
    renameSync(join(folder, 'segments'), join(folder, '.moving/segments'))
    expect(await entitiesOf(await home.open({ folder, create: false }))).toEqual(['a'])
    expect(filesWith(join(folder, hiddenIn(folder)[0] as string), 'in-both')).toHaveLength(1)
  })

  test('is never replaced by a database that is empty, foreign or damaged', async () => {
    const [home, folder] = [await newHome(), temporaryFolder()]
    const first = await home.open({ folder })
    await first.append(event('a'))
    await first.close()
    const { pool } = home.database
    const spoilers = [
      async () => {
        const other = await home.open()
        await other.append(event('b'))
        await other.close()
        const n = (await home.last()) - 1
        await pool.query(`UPDATE tetralog_journal SET item = substring(item FOR 40) WHERE n = ${n}`)
      },
      () => pool.query('DELETE FROM tetralog_journal'),
      async () => (await home.open()).close(),
    ]
    for (const spoil of spoilers) {
      await spoil()
      const node = await home.open({ folder })
      expect(await failureOf(node.append(event('c')))).toMatchObject({ code: 'ERR_JOURNAL' })
      await node.close()
      expect(hiddenIn(folder)).toEqual([])
      const files = await Store.open(folder, { readOnly: true })
      expect(await files.version('a').finally(() => files.close())).toBe(0)
    }
  })
})

describe.runIf(hasPostgres)('replicas without directories', () => {
  async function homeOn(options: Parameters<typeof startPostgres>[0]) {
    const server = await startPostgres(options)
    onTestFinished(server.stop)
    const at = (port = 0) => server.connectionString.replace(/@.*\//, `@127.0.0.1:${port}/`)
    const home = new Home(await Database.at(at(server.primary.port)))
    const url = server.connectionString
    const nodes = [await home.open({ keepMs, url }), await home.open({ keepMs, url })]
    return {
      server,
      home,
      nodes,
      onStandby: () => new Home(new Database(at(server.standby?.port))),
    }
  }

  /** A node that is ahead stops, and its files stay. Its successor agrees with the rows, and lists those files. */
  async function expectDatabaseWins(home: Home, ahead: Store, lost: string): Promise<void> {
    await expect
      .poll(async () => (await problemOf(ahead))?.reason, WAIT)
      .toMatch(/shortened|changed/)
    expect(await failureOf(ahead.append(event('refused')))).toMatchObject({
      code: 'ERR_JOURNAL',
      message: expect.stringContaining('restarted'),
    })
    await ahead.close()
    const next = await home.open()
    await appendWithRow(next, 'after')
    const agreed = await home.database.agreed(next)
    expect(agreed).toContain('kept')
    expect(agreed).not.toContain(lost)
    expect(filesWith(home.temporary, lost)).not.toEqual([])
    await expect.poll(() => codesOf(next), WAIT).toEqual(['COPY_SET_ASIDE'])
  }

  test('continue from a restore to a point in time', async () => {
    const { server, home, nodes } = await homeOn({})
    const [one, two] = nodes as [Store, Store]
    await appendWithRow(one, 'kept')
    const writing = startWriting(one, two)
    const restore = await server.backUp()
    await home.pruned()
    await server.query("SELECT pg_create_restore_point('before')")
    await writing.progress()
    await writing.stop()
    await two.close()
    await appendWithRow(one, 'lost-in-the-restore')
    await restore('before')
    await expectDatabaseWins(home, one, 'lost-in-the-restore')
  })

  test('lose no acknowledged write in a failover to a synchronous standby', async () => {
    const { server, home, nodes, onStandby } = await homeOn({ standby: true })
    const writing = startWriting(...nodes)
    await home.pruned()
    await writing.progress()
    await server.primary.kill()
    await server.promote()
    const acknowledged = await writing.stop()
    const promoted = onStandby()
    for (const node of nodes) await node.close()
    const next = await promoted.open()
    await appendWithRow(next, 'after')
    expect(await promoted.database.agreed(next)).toEqual(expect.arrayContaining(acknowledged))
    await expect.poll(() => codesOf(next), WAIT).toEqual([])
  })

  test('continue from an asynchronous standby that has missed writes', async () => {
    const { server, home, nodes, onStandby } = await homeOn({ standby: true })
    const [one, two] = nodes as [Store, Store]
    await appendWithRow(one, 'kept')
    await home.pruned()
    await two.close()
    await makeAsynchronous(server)
    await server.standby?.kill()
    await appendWithRow(one, 'lost-in-the-failover')
    await server.primary.kill()
    await server.standby?.start()
    await server.promote()
    const promoted = Object.assign(onStandby(), { temporary: home.temporary })
    vi.stubEnv('TMPDIR', home.temporary)
    await expectDatabaseWins(promoted, one, 'lost-in-the-failover')
  })
})

async function makeAsynchronous(server: Postgres): Promise<void> {
  await server.query("ALTER SYSTEM SET synchronous_standby_names = ''")
  await server.query('SELECT pg_reload_conf()')
}
