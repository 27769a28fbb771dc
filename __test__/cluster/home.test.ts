// PostgreSQL holds the whole store, so any disk may be deleted.
import { randomBytes, randomUUID } from 'node:crypto'
import { existsSync, mkdirSync, readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import { describe, expect, test } from 'vitest'
import { generateKey, Store } from '../../index.js'
import { homeOf, JOURNAL_HOME, type OwnHome } from '../../src/cluster/interface/journal-home.js'
import { natsJournal } from '../../src/cluster/journals/nats.js'
import { CodedError } from '../../src/core/errors/errors.js'
import { storeOptions } from '../../src/open/options.js'
import { openOrReplace } from '../../src/open/replacing.js'
import { atEnd } from '../helpers/cleanup.js'
import { tetralog } from '../helpers/command.js'
import { hasPooler, hasPostgres, startPooler } from '../helpers/journal-servers.js'
import { temporaryFolder } from '../helpers/stores.js'
import { shrinkTimeouts } from '../helpers/timeouts.js'
import { startServe } from '../server/serve-process.js'
import { codesOf, Home, WAIT } from './homes.js'
import { clusterOf, expectEqual, failureOf, filesWith } from './nodes.js'
import { entitiesOf, event, withPostgres } from './with-rows.js'

const SLOW = { tags: 'slow', timeout: 90_000 }
const keepMs = 300
const text = (bytes: number) => ({ text: randomBytes(bytes).toString('base64') })
const nodesOf = async (store: Store) => (await store.stats()).cluster?.nodes ?? []

test('only a journal whose database can hold the store needs no directory', async () => {
  for (const journal of [undefined, natsJournal({ servers: 'nats://127.0.0.1:1', name: 'shop' })])
    expect(await failureOf(Store.open({ journal } as never))).toMatchObject({
      code: 'ERR_INVALID_ARGUMENT',
      message: expect.stringContaining('only with postgresJournal()'),
    })
})

test('a full disk names the outdated copy that takes up space', async () => {
  const folder = temporaryFolder()
  const full = { code: 'ERR_DISK_FULL', message: 'The disk is full.' }
  const failure = () =>
    failureOf(
      openOrReplace(folder, storeOptions({}), () => Promise.reject(new CodedError(full, {}))),
    )
  expect(await failure()).toMatchObject(full)
  const copy = join(folder, '.replaced-1')
  mkdirSync(copy)
  expect(await failure()).toMatchObject({ ...full, message: expect.stringContaining(copy) })
})

describe.runIf(hasPostgres)('a store in PostgreSQL', () => {
  const postgres = withPostgres()
  const newHome = async () => new Home(await postgres.database())

  test('needs no directory, and leaves neither files nor a member', async () => {
    const home = await newHome()
    expect(await failureOf(home.open({ create: false }))).toMatchObject({ reason: 'missing' })
    const [one, two] = [await home.open(), await home.open()]
    await one.append(event('a'))
    for (const name of home.nodeFolders())
      expect(statSync(join(home.temporary, name)).mode & 0o077).toBe(0)
    await Promise.all([one.close(), two.close()])
    expect(home.nodeFolders()).toEqual([])
    const later = await home.open({ create: false })
    expect(await entitiesOf(later)).toEqual(['a'])
    expect(await nodesOf(later)).toHaveLength(1)
    expect(await later.problems()).toEqual([])
  })

  test('is not created if the option encryption is refused', async () => {
    const home = await newHome()
    const key = generateKey()
    for (const [encryption, argument] of [
      [{ keys: { env: 'TETRALOG_TEST_UNSET' } }, 'keys'],
      [{ keys: 'too short' }, 'keys'],
      [{ keys: key, personal: { registered: {} } }, 'personal'],
    ] as const) {
      expect(await failureOf(home.open({ encryption } as never))).toMatchObject({
        code: 'ERR_INVALID_ARGUMENT',
        argument: expect.stringContaining(`options.encryption.${argument}`),
      })
      expect(await failureOf(home.open({ create: false }))).toMatchObject({ reason: 'missing' })
    }
    let calls = 0
    await home.open({ encryption: { keys: () => (calls++ === 0 ? key : '') } })
    expect(calls).toBe(1)
  })

  test('is whole in the database once an existing directory has opened', async () => {
    const [home, folder] = [await newHome(), temporaryFolder()]
    const alone = await Store.open(folder)
    await alone.append([event('a'), event('b')])
    await alone.close()
    await home.open({ folder })
    expect(await entitiesOf(await home.open())).toEqual(['a', 'b'])
  })

  test('is whole too if the first opening of that directory was interrupted', SLOW, async () => {
    const [home, folder] = [await newHome(), temporaryFolder()]
    const alone = await Store.open(folder)
    await alone.append(event('a'))
    await alone.close()
    const journal = home.journal()
    const failing = { ...homeOf(journal), publish: () => Promise.reject(new Error('killed')) }
    await failureOf(
      Store.open(folder, { journal: { ...journal, [JOURNAL_HOME]: failing } as never }),
    )
    await home.open({ folder })
    expect(await home.baseBytes()).toBeGreaterThan(0)
    expect(await entitiesOf(await home.open())).toEqual(['a'])
  })

  /** Opens a node, and replaces some of the calls that it makes for the base. */
  async function openWith(home: Home, calls: (own: OwnHome) => Partial<OwnHome>): Promise<Store> {
    const journal = home.journal({ keepMs })
    const own = homeOf(journal) as OwnHome
    const changed = { ...journal, [JOURNAL_HOME]: { ...own, ...calls(own) } }
    const store = await Store.open({ journal: changed } as never)
    atEnd(() => store.close())
    return store
  }

  test('repeats only the piece whose download has failed', async () => {
    const [home, folder] = [await newHome(), temporaryFolder()]
    const alone = await Store.open(folder)
    await alone.append(event('a', text(3_000_000)))
    await alone.close()
    await (await home.open({ folder })).close()
    const asked: string[] = []
    const node = await openWith(home, ({ piece }) => ({
      piece: (key) => (asked.push(key) === 2 ? Promise.reject(new Error('lost')) : piece(key)),
    }))
    expect(await entitiesOf(node)).toEqual(['a'])
    expect(asked.filter((key, nth) => asked.indexOf(key) < nth)).toEqual([asked[1]])
  })

  test('does not count on a pruning that another base has stopped', SLOW, async () => {
    const home = await newHome()
    let [isOvertaken, highest] = [true, 0]
    const node = await openWith(home, ({ prune }) => ({
      prune(seen, below) {
        highest = below
        return prune(isOvertaken ? Buffer.from('an earlier list') : seen, below)
      },
    }))
    await node.append(event('gone'))
    await node.delete('gone')
    await node.compact()
    // The first round may end at a base that was begun before the compaction.
    for (let round = 0; round < 3; round++)
      await expect.poll(() => highest, WAIT).toBeGreaterThan(await home.last())
    expect(await clusterOf(node).deletedDataUntil()).toBeDefined()
    isOvertaken = false
    await expect.poll(() => clusterOf(node).deletedDataUntil(), WAIT).toBeUndefined()
  })

  test('names the privileges that its role lacks', async () => {
    const home = await newHome()
    await home.database.pool.query(`CREATE ROLE powerless LOGIN PASSWORD 'pw'`)
    const url = home.database.url.replace(/\/\/.*@/, '//powerless:pw@')
    await (await home.open()).close()
    const { message } = await failureOf(home.open({ url, journalTimeoutMs: 1 }))
    expect(message).toContain('GRANT SELECT')
  })

  for (const shared of [false, true])
    test(`survives pruning and the loss of all disks, shared: ${shared}`, SLOW, async () => {
      const home = await newHome()
      const options = { keepMs, shared, integrity: { keys: generateKey() } }
      const [one, two] = [await home.open(options), await home.open(options)]
      const id = randomUUID()
      await one.append({ ...event('a', { colour: 'red' }), id })
      await two.meta.set('colour', 'green')
      const mail = await two.consume('mail', {}, () => {}, { from: 'start' })
      await mail.upTo()
      await mail.close()
      await home.pruned()
      await two.append(event('b'))
      await Promise.all([one.close(), two.close()])

      const fresh = await home.open(options)
      expect(await entitiesOf(fresh)).toEqual(['a', 'b'])
      expect(await fresh.meta.get('colour')).toBe('green')
      expect(await fresh.append({ ...event('a', { colour: 'red' }), id })).toMatchObject({
        duplicate: true,
      })
      const seen: string[] = []
      await (await fresh.consume('mail', {}, ({ entity }) => void seen.push(entity))).upTo()
      expect(seen).toEqual(['b'])
      expect((await fresh.verify()).ok).toBe(true)
      expect(await failureOf(home.open())).toMatchObject({ code: 'ERR_KEY' })
    })

  test(
    'has a base that nodes renew in turn, across sealed and compressed segments',
    SLOW,
    async () => {
      const home = await newHome()
      const options = { keepMs, segmentMaxBytes: 1 << 20 }
      let older = await home.open(options)
      await older.indexes.create({ name: 'round', on: 'payload.round' })
      for (let round = 0; round < 4; round++) {
        const newer = await home.open({ ...options, compressAfterBytes: round % 2 ? 0 : undefined })
        for (let n = 0; n < 14; n++)
          await (n % 2 ? older : newer).append(event('a', { round, ...text(60_000) }))
        await older.close()
        older = newer
        await home.pruned()
      }
      const fresh = await home.open()
      await expectEqual(fresh, older)
      expect(await fresh.query({ payload: { round: 1 } }).count()).toBe(14)
      expect(await home.baseBytes()).toBeLessThan(1.2 * 56 * 60_000)
    },
  )

  test(
    'loses nothing if replicas are killed during uploads, and keeps no garbage',
    SLOW,
    async () => {
      const home = await newHome()
      const code = `
      console.log('ready')
      for (;;) {
        const text = Buffer.from(crypto.getRandomValues(new Uint8Array(60_000))).toString('base64')
        const { position } = await store.append({ entity: 'a', fact: 'noted', payload: { text } })
        console.log('stored', position)
        await new Promise((resolve) => setTimeout(resolve, 20))
      }`
      let acknowledged = -1
      for (let round = 0; round < 4; round++) {
        const replica = await home.replica(code, { keepMs: 200 })
        const before = await home.baseBytes()
        await expect.poll(() => home.baseBytes(), { ...WAIT, interval: 1 }).not.toBe(before)
        await replica.kill()
        for (const [, n] of replica.output().matchAll(/stored (\d+)\n/g)) acknowledged = Number(n)
      }
      const fresh = await home.open({ keepMs: 200 })
      const count = await fresh.all().count()
      expect(count).toBeGreaterThan(acknowledged)
      expect((await fresh.verify()).ok).toBe(true)
      await home.pruned()
      expect(await home.baseBytes()).toBeLessThan(count * 70_000 + 50_000)
      // The killed replicas have left neither files nor members.
      expect(home.nodeFolders()).toHaveLength(1)
      expect(await nodesOf(fresh)).toHaveLength(1)
      expect(await fresh.problems()).toEqual([])
    },
  )

  test(
    'names a base that lacks a piece, which a running node then uploads again',
    SLOW,
    async () => {
      const [home, folder] = [await newHome(), temporaryFolder()]
      const first = await home.open({ keepMs, folder })
      await first.append(event('a'))
      await home.pruned()
      await first.close()
      await home.database.pool.query(
        `DELETE FROM tetralog_journal WHERE name = 'shop/base' AND n > 0`,
      )
      expect(await failureOf(home.open())).toMatchObject({
        code: 'ERR_JOURNAL',
        reason: 'behind',
        message: expect.stringContaining('BASE_MISSING'),
      })
      expect(home.nodeFolders()).toEqual([])
      // This blocks the upload.
      const blocker = await home.database.pool.connect()
      await blocker.query(`BEGIN; SELECT FROM tetralog_journal WHERE name = 'shop/base' FOR UPDATE`)
      const again = await home.open({ folder })
      expect(await codesOf(again)).toEqual(['BASE_MISSING'])
      await again.append(event('b'))
      await blocker.query('ROLLBACK').finally(() => blocker.release())
      await expect.poll(() => codesOf(again), WAIT).toEqual([])
      expect(await entitiesOf(await home.open())).toEqual(['a', 'b'])
    },
  )

  test(
    'loses deleted events after a compaction on any node, and says until when',
    SLOW,
    async () => {
      const home = await newHome()
      const [one, two] = [await home.open({ keepMs }), await home.open({ keepMs })]
      await one.append([event('kept'), event('gone', { mark: 'plain-secret', ...text(600_000) })])
      await two.delete('gone')
      // The journal has lost the events by now, but the base has them.
      await home.pruned()
      await home.pruned()
      expect(await clusterOf(one).deletedDataUntil()).toBeGreaterThan(Date.now())
      const { journalUntil } = await two.compact()
      expect(Number(journalUntil) - Date.now()).toBeLessThan(10_000)
      await expect.poll(() => clusterOf(one).deletedDataUntil(), WAIT).toBeUndefined()
      expect(await home.number('SELECT sum(length(item)) FROM tetralog_journal')).toBeLessThan(
        100_000,
      )
      const folder = temporaryFolder()
      await home.open({ folder })
      expect(filesWith(folder, 'plain-secret')).toEqual([])
    },
  )

  test(
    'hands the jobs of a killed replica over without waiting for its reports',
    SLOW,
    async () => {
      const home = await newHome()
      shrinkTimeouts({ nodeGone: 600_000, nodeAway: 600_000 })
      const replica = await home.replica(`
      const job = await store.consume('job', {}, () => {}, { from: 'start' })
      await job.upTo(await store.append({ entity: 'a', fact: 'noted' }))
      console.log('ready')`)
      const store = await home.open()
      const seen: string[] = []
      await store.consume('job', { entity: 'b' }, ({ entity }) => void seen.push(entity))
      // A frozen process keeps its lock, and so its lease.
      replica.process.kill('SIGSTOP')
      await store.append(event('b'))
      await setTimeout(1500)
      expect(seen).toEqual([])
      await replica.kill()
      await expect.poll(() => seen, WAIT).toEqual(['b'])
    },
  )

  test('takes no job from a running replica when the database restarts', SLOW, async () => {
    const home = await newHome()
    shrinkTimeouts({ nodeGone: 600_000 })
    const nodes = [await home.open(), await home.open()]
    const handled = [0, 0]
    for (const [nth, node] of nodes.entries()) {
      const count = () => void handled.splice(nth, 1, (handled[nth] ?? 0) + 1)
      const job = await node.consume('job', {}, count, { from: 'start' })
      await job.upTo(await node.append(event('a')))
    }
    await postgres.server().primary.restart()
    await setTimeout(4500)
    await nodes[1]?.append(event('b'))
    await expect.poll(() => handled, WAIT).toEqual([3, 0])
  })

  test.runIf(hasPooler)('works through PgBouncer, where it takes no lock', SLOW, async () => {
    const home = await newHome()
    const pooler = await startPooler(postgres.server(), 2)
    atEnd(() => pooler.server.stop())
    const url = pooler.connectionString
    const store = await home.open({ url, keepMs })
    await store.append(event('a', text(3_000_000)))
    const first = `SELECT min(n)::int AS n FROM tetralog_journal WHERE name = 'shop'`
    const { item = 0 } = (await store.stats()).cluster ?? {}
    await expect.poll(async () => (await pooler.query(first))[0]?.n, WAIT).toBeGreaterThan(item)
    await expectEqual(await home.open({ url }), store)
    expect(await pooler.query(`SELECT FROM pg_locks WHERE locktype = 'advisory'`)).toEqual([])
  })

  describe('and a bucket', () => {
    const bucket = () => ({ url: pathToFileURL(temporaryFolder()).href })

    test('exclude replicas without a directory, whichever comes first', async () => {
      const home = await newHome()
      const withBucket = { argument: 'options.bucket' }
      expect(await failureOf(home.open({ bucket: bucket() }))).toMatchObject(withBucket)
      const replica = await home.open()
      const refused = home.open({ bucket: bucket(), folder: temporaryFolder() })
      expect(await failureOf(refused)).toMatchObject(withBucket)
      await replica.sync()
      expect(await nodesOf(replica)).toHaveLength(1)
      await replica.close()
      await home.open({ bucket: bucket(), folder: temporaryFolder() })
      expect(await failureOf(home.open())).toMatchObject({ argument: 'path' })
    })

    test('end the base, once the bucket has all that it had', SLOW, async () => {
      const home = await newHome()
      const folder = temporaryFolder()
      let plain = await home.open({ keepMs, folder })
      await plain.append(event('a'))
      await home.pruned()
      await plain.close()
      const backedUp = await home.open({ keepMs, bucket: bucket(), folder: temporaryFolder() })
      plain = await home.open({ keepMs, folder })
      expect(await entitiesOf(backedUp)).toEqual(['a'])
      await backedUp.append(event('b'))
      await backedUp.upload()
      const bytesAfterPruning = async () => {
        await plain.sync()
        await clusterOf(plain).prune(Date.now())
        return home.baseBytes()
      }
      await expect.poll(bytesAfterPruning, WAIT).toBe(0)
      const first = `SELECT min(n) FROM tetralog_journal WHERE name = 'shop'`
      const before = await home.number(first)
      await setTimeout(5 * keepMs)
      expect([await home.baseBytes(), await home.number(first)]).toEqual([0, before])
    })
  })

  describe('has a default vault', () => {
    const personal = { joined: { subject: 'entity' } } as const
    const register = (store: Store, name: string) =>
      store.append({ entity: name, fact: 'joined', payload: { name } })
    const nameOf = async (store: Store, entity: string) => (await store.latest(entity))?.payload

    test('from which an erased key disappears', SLOW, async () => {
      const home = await newHome()
      const options = { keepMs, encryption: { keys: generateKey(), personal } }
      const [one, two] = [await home.open(options), await home.open(options)]
      for (const name of ['ada', 'bob']) await register(one, name)
      await home.pruned('shop/vault')
      const rows = () =>
        home.database.values(
          `SELECT hash FROM tetralog_journal WHERE name LIKE 'shop/vault%' AND item <> ''`,
        )
      const before = await rows()
      expect(await two.erase('ada')).toMatchObject({ complete: false, until: expect.any(Date) })
      await expect.poll(async () => (await two.erase('ada')).complete, WAIT).toBe(true)
      for (const row of await rows()) expect(before).not.toContainEqual(row)
      await Promise.all([one.close(), two.close()])
      expect(home.nodeFolders()).toEqual([])
      const fresh = await home.open(options)
      expect((await fresh.latest('ada'))?.erased).toBe(true)
      expect(await nameOf(fresh, 'bob')).toEqual({ name: 'bob' })
    })

    test('which goes along with a backup, a new journal and leaving', SLOW, async () => {
      const home = await newHome()
      const encryption = { keys: generateKey(), personal }
      const store = await home.open({ encryption, shared: true })
      await register(store, 'ada')
      const [backup, second] = [temporaryFolder(), temporaryFolder()]
      await store.backup(backup)
      await store.backup(backup)
      const reader = await Store.open(backup, { encryption, readOnly: true })
      expect(await nameOf(reader, 'ada')).toEqual({ name: 'ada' })
      await reader.close()
      expect(await tetralog(['backup', backup, second])).toMatchObject({ code: 0, stderr: '' })

      const flags = ['--journal', home.database.url, '--journal-name', 'next', '--yes']
      expect(await tetralog(['journal', 'restore', backup, ...flags])).toMatchObject({
        code: 0,
        stderr: '',
      })
      await home.open({ folder: backup, name: 'next' })
      const replica = () =>
        home.open({ name: 'next', encryption }).then((one) => nameOf(one, 'ada'))
      await expect.poll(replica, WAIT).toEqual({ name: 'ada' })

      expect(await tetralog(['journal', 'leave', second, '--yes'])).toMatchObject({ code: 0 })
      await using alone = await Store.open(second, { encryption })
      await register(alone, 'bob')
      expect(await nameOf(alone, 'ada')).toEqual({ name: 'ada' })
    })

    test('which is not created for a store that has another', SLOW, async () => {
      const [home, folder, vaultFolder] = [await newHome(), temporaryFolder(), temporaryFolder()]
      const encryption = { keys: generateKey(), personal }
      const vault = await Store.open(vaultFolder)
      const alone = await Store.open(folder, { encryption: { ...encryption, vault } })
      await register(alone as Store, 'ada')
      await alone.close()
      await vault.close()
      expect(await failureOf(home.open({ folder, encryption }))).toMatchObject({
        code: 'ERR_KEY',
        message: expect.stringContaining('move it into the database'),
      })
      expect(await home.last('shop/vault')).toBe(0)
      await (await home.open({ folder: vaultFolder, name: 'shop/vault' })).close()
      expect(await nameOf(await home.open({ encryption }), 'ada')).toEqual({ name: 'ada' })
    })

    test('which a copy without it, and a bucket, are refused for', async () => {
      const [home, target] = [await newHome(), join(temporaryFolder(), 'backup')]
      const encryption = { keys: generateKey(), personal }
      await register(await home.open({ encryption }), 'ada')
      const keyless = temporaryFolder()
      await (await home.open({ folder: keyless })).close()
      expect(await tetralog(['backup', keyless, target])).toMatchObject({
        code: 1,
        stderr: expect.stringContaining("needs the store's vault"),
      })
      expect(existsSync(target)).toBe(false)
      // With the database at hand, no keys are needed to copy the vault.
      expect(await tetralog(['backup', home.database.url, target])).toMatchObject({ code: 0 })
      await using copy = await Store.open(target, { encryption, readOnly: true })
      expect(await nameOf(copy, 'ada')).toEqual({ name: 'ada' })
      const bucket = { url: pathToFileURL(temporaryFolder()).href }
      const folder = temporaryFolder()
      expect(await failureOf(home.open({ encryption, bucket, folder }))).toMatchObject({
        argument: 'options.encryption.vault',
      })
      expect(readdirSync(folder)).toEqual([])
      const vault = await home.open({ name: 'shop/vault' })
      const explicit = await home.open({ encryption: { ...encryption, vault } })
      expect(await nameOf(explicit, 'ada')).toEqual({ name: 'ada' })
    })
  })

  test('is read, changed and served by commands that have only its URL', SLOW, async () => {
    const home = await newHome()
    const { url } = home.database
    const run = (command: string, ...words: string[]) => tetralog([command, url, ...words])
    expect(await run('info')).toMatchObject({
      code: 2,
      stderr: expect.stringContaining('--create'),
    })
    const line = `${JSON.stringify(event('a'))}\n`
    const created = await tetralog(['import', url, '--create', '--journal-name', 'shop'], line)
    expect(created).toMatchObject({ code: 0 })
    expect(await run('append', 'b', 'noted')).toMatchObject({ code: 0 })
    expect(await run('delete', '--entity', 'a', '--yes')).toMatchObject({ code: 0 })
    expect(await run('compact')).toMatchObject({ code: 0 })
    const info = await run('info')
    expect(JSON.parse(info.stdout)).toMatchObject({ events: 1, problems: [] })
    expect(info.stdout).not.toContain(new URL(url).password)
    const spaced = await tetralog(['info', url.replace('@', ' x@')])
    expect(spaced.code).toBe(1)
    expect(spaced.stderr).not.toContain(new URL(url).password)
    expect(await run('nodes')).toMatchObject({ code: 0, stdout: '' })
    const mistyped = await run('read', '--journal-name', 'shpo')
    expect(mistyped).toMatchObject({ code: 1, stderr: expect.stringContaining('no store') })
    expect(home.nodeFolders()).toEqual([])

    const server = startServe(['--journal', url, '--port', '0'])
    const started = await server.started()
    expect(started.tokenFile).toBeUndefined()
    await using client = await Store.connect(started.url, { token: started.token })
    expect(await entitiesOf(client)).toEqual(['b'])
    await client.close()
    await server.stop('SIGTERM')
    expect(home.nodeFolders()).toEqual([])

    await home.open({ name: 'other' })
    expect((await run('read')).stderr).toContain('one of other, shop')
  })
})
