// `durability: 'bucket'`. The stores here upload only when they are asked to, so a restore shows what was confirmed.
import { randomUUID } from 'node:crypto'
import { describe, expect, test, vi } from 'vitest'
import { type Fold, generateKey, Store, type StoreOptions } from '../../index.js'
import { connect } from '../../src/client/index.js'
import { hasGeneratedId } from '../../src/core/read/event.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { EVENT, nodeOf } from '../cluster/nodes.js'
import { refusedArgument, rejected, rejectedArgument } from '../helpers/refusals.js'
import { memoryStore, openStore, temporaryFolder } from '../helpers/stores.js'
import { shrinkTimeouts } from '../helpers/timeouts.js'
import { allowWarnings } from '../helpers/warnings.js'
import { connected } from '../remote/processes.js'
import { eventually, served } from '../server/servers.js'
import { fileWith, SECRET, signed } from '../server/signing.js'
import { counting, countsIn, memoryDatabase } from '../sql/databases.js'
import { FolderBucket } from './backups.js'
import { failsAs, IN_MEMORY, moduleWith } from './buckets.js'

vi.setConfig({ testTimeout: 120_000 })

const BUCKET = { durability: 'bucket' } as const
const STORED_LOCALLY = {
  code: 'ERR_BUCKET',
  written: true,
  message: expect.stringContaining('stored locally'),
}
const count: Fold<number> = { name: 'count', revision: 1, initial: () => 0, apply: (n) => n + 1 }
const decide = () => ({ fact: 'f' })

const uploadedTo = async ({ url }: FolderBucket) =>
  (await Store.restore({ url }, temporaryFolder())).position

async function clientOf(store: Store): Promise<Store> {
  const { url, token } = await served({ store })
  return connected(url, { token })
}

describe.each(['embedded', 'shared', 'connected'])('%s', (mode) => {
  async function open(options: StoreOptions = {}) {
    const bucket = new FolderBucket()
    const own = await bucket.open({ shared: mode === 'shared', ...options })
    await own.upload()
    return { bucket, store: mode === 'connected' ? await clientOf(own) : own }
  }

  test('appends and commands wait for shared uploads, also while the store closes', async () => {
    const { bucket, store } = await open(BUCKET)
    await store.append(EVENT)
    expect(await uploadedTo(bucket)).toBe(0)
    await Promise.all(Array.from({ length: 60 }, () => store.execute(count, 'a', decide)))
    expect(await uploadedTo(bucket)).toBe(60)
    expect(bucket.keys('increments/').length).toBeLessThan(60)
    await store.delete('a')
    expect(await (await bucket.restored()).all().count()).toBe(1)
    refusedArgument(() => store.appendSync(EVENT), 'appendSync()')
    await Promise.all([store.append(EVENT), store.close()])
    expect(await uploadedTo(bucket)).toBe(61)
  })

  test('an undeletion and a changed retention rule wait for the bucket', {
    tags: 'slow',
  }, async () => {
    allowWarnings('BUCKET_FAILING')
    const { bucket, store } = await open(BUCKET)
    const rule = { name: 'recent', match: { entity: 'other' }, maxCount: 5 }
    const rulesInBucket = async () => (await bucket.restored()).retention.list().toArray()
    await store.append(EVENT)
    await store.undelete((await store.delete(EVENT.entity)).id as string)
    expect(await (await bucket.restored()).all().count()).toBe(1)
    await store.retention.set(rule)
    expect(await rulesInBucket()).toMatchObject([{ maxCount: 5 }])
    const bringBack = bucket.takeAway()
    await store.retention.set(rule)
    await expect(store.retention.set({ ...rule, maxCount: 9 })).rejects.toMatchObject(
      STORED_LOCALLY,
    )
    bringBack()
    await store.retention.delete(rule.name)
    expect(await rulesInBucket()).toEqual([])
  })

  test('a command over several entities waits for its upload', async () => {
    const { bucket, store } = await open()
    const both = { a: [count, 'a'], b: [count, 'b'] } as const
    await store.execute(both, () => ({ a: decide(), b: decide() }), BUCKET)
    expect(await uploadedTo(bucket)).toBe(1)
  })

  test('without the bucket, calls and their repeats fail, and others go on', {
    tags: 'slow',
  }, async () => {
    allowWarnings('BUCKET_FAILING')
    const [{ bucket, store }, id] = [await open(), randomUUID()]
    const calls = [
      () => store.append({ ...EVENT, id }, BUCKET),
      () => store.execute(count, 'a', decide, { id, ...BUCKET }),
    ]
    const bringBack = bucket.takeAway()
    for (const call of [...calls, ...calls])
      await expect(call()).rejects.toMatchObject(STORED_LOCALLY)
    await failsAs('refused', () => store.execute(count, 'a', () => [], BUCKET))
    expect((await store.execute(count, 'a', decide)).state).toBe(2)
    bringBack()
    for (const call of calls) await call()
    expect(await uploadedTo(bucket)).toBe(2)
  })

  test.each(['an option', 'the default'])(
    'with %s, nothing is delivered before its upload',
    { tags: 'slow' },
    async (how) => {
      allowWarnings('BUCKET_FAILING')
      const [own, ofStore] = how === 'an option' ? [BUCKET, {}] : [{}, BUCKET]
      const [{ bucket, store }, database, handled] = [
        await open(ofStore),
        memoryDatabase(),
        [] as string[],
      ]
      const consume = (name: string, options: object) =>
        store.consume(name, {}, () => void handled.push(name), { from: 'start', ...options })
      const waiting = [
        await consume('handler', own),
        await consume('worker', { ...own, distribute: true }),
      ]
      const hasty = await consume('hasty', { durability: 'sync' })
      const tables = await counting(store, database, own)
      await store.consumers.create('pull', {}, { from: 'start', ...own })
      const bringBack = bucket.takeAway()
      await store.append(EVENT).catch(() => {})
      await hasty.upTo()
      expect(await store.consumers.receive('pull')).toEqual([])
      for (const name of ['handler', 'worker', 'pull', tables.consumer])
        await eventually(async () =>
          expect((await store.consumers.get(name))?.problem).toContain('folder is gone'),
        )
      expect([handled, countsIn(database)]).toEqual([['hasty'], {}])
      bringBack()
      await Promise.all([...waiting, tables].map((one) => one.upTo()))
      expect(await store.consumers.receive('pull', { waitMs: 30_000 })).toHaveLength(1)
      expect([handled.length, countsIn(database), await uploadedTo(bucket)]).toEqual([
        3,
        { e: 1 },
        0,
      ])
    },
  )
})

test('checkpoints and events that do not match ask for no upload', { tags: 'slow' }, async () => {
  const bucket = new FolderBucket()
  const store = await bucket.open()
  await store.upload()
  const consumer = await store.consume('c', { fact: 'other' }, () => {}, {
    from: 'start',
    ...BUCKET,
  })
  const tables = await counting(store, memoryDatabase(), { match: { fact: 'other' }, ...BUCKET })
  await store.append(EVENT)
  for (const one of [consumer, tables]) await one.upTo().then(() => one.close())
  expect(await uploadedTo(bucket)).toBe(-1)
})

test('a silent bucket fails the call in time, and holds up no other', {
  tags: 'slow',
}, async () => {
  shrinkTimeouts({ confirmation: 200 })
  const url = moduleWith(`${IN_MEMORY}
    const put = async (key, body) => {
      if (key.startsWith('increments/')) await new Promise((done) => setTimeout(done, 2000))
      return backend.put(key, body)
    }
    export default { ...backend, put }`)
  const store = await openStore(temporaryFolder(), { bucket: { url } })
  await store.upload()
  const slow = store.execute(count, 'a', decide, BUCKET).catch((error: unknown) => error)
  expect((await store.execute(count, 'a', decide)).state).toBe(2)
  expect(await slow).toMatchObject({ ...STORED_LOCALLY, reason: 'unreachable' })
})

test.each([
  [0, { value: { state: 1 } }],
  [5000, { reason: { code: 'ERR_ABORTED', written: 'unknown' } }],
])(
  'an aborted command still waits briefly for an upload of %i ms',
  { tags: 'slow' },
  async (ms, outcome) => {
    const url = moduleWith(`${IN_MEMORY}
      const put = async (key, body) => {
        if (key.startsWith('increments/')) await new Promise((done) => setTimeout(done, ${ms}))
        return backend.put(key, body)
      }
      export default { ...backend, put }`)
    const store = await openStore(temporaryFolder(), { bucket: { url } })
    await store.upload()
    const controller = new AbortController()
    // `apply` runs once the event is stored locally.
    const aborting: Fold<number> = {
      initial: () => 0,
      apply(events) {
        controller.abort()
        return events + 1
      },
    }
    const command = store.execute(aborting, 'a', decide, { ...BUCKET, signal: controller.signal })
    expect(await Promise.allSettled([command])).toMatchObject([outcome])
  },
)

test.each(['an option', 'the default'])(
  '%s works over HTTP, and for limited tokens',
  { tags: 'slow' },
  async (how) => {
    const [own, ofStore] = how === 'an option' ? [BUCKET, {}] : [{}, BUCKET]
    const bucket = new FolderBucket()
    const store = await bucket.open(ofStore)
    const { url } = await store.serve({
      host: '127.0.0.1',
      port: 0,
      jwt: { secret: fileWith(SECRET) },
    })
    const token = await signed({ tetralog: { right: 'append', entity: ['e'] } })
    const [http, rpc, id] = [connect(url, { token }), await connected(url, { token }), randomUUID()]
    const calls = [
      () => rpc.append(EVENT, own),
      () => http.append(EVENT, own),
      () => http.execute(count, 'e', decide, own),
      () => store.append(EVENT).then(() => http.execute(count, 'e', () => [], own)),
      () =>
        rpc
          .execute(count, 'e', decide, { id })
          .then(() => http.execute(count, 'e', decide, { id, ...own })),
    ]
    for (const [position, call] of calls.entries()) {
      await call()
      expect(await uploadedTo(bucket)).toBe(position)
    }
  },
)

test('it is refused before any write without a bucket, and on a node', {
  tags: 'slow',
}, async () => {
  await failsAs('unconfigured', () => Store.open(temporaryFolder(), BUCKET))
  const bucket = new FolderBucket().quiet
  await rejectedArgument(
    () => nodeOf(new MemoryJournal(), { bucket, ...BUCKET }),
    'options.durability',
  )
  const [plain, { store: node }] = [
    await memoryStore(),
    await nodeOf(new MemoryJournal(), { bucket }),
  ]
  for (const store of [plain, await clientOf(plain), node]) {
    const code = store === node ? 'ERR_INVALID_ARGUMENT' : 'ERR_BUCKET'
    await rejected(() => store.append(EVENT, BUCKET), code)
    await rejected(() => store.execute(count, 'a', decide, BUCKET), code)
    await rejected(() => store.consume('c', {}, () => {}, { from: 'start', ...BUCKET }), code)
    await rejected(() => store.consumers.create('c', {}, { from: 'start', ...BUCKET }), code)
    await rejected(() => counting(store, memoryDatabase(), BUCKET), code)
    expect(await store.head()).toBe(-1)
  }
})

test("a client that encrypts waits for its vault's bucket too, and needs one", {
  tags: 'slow',
}, async () => {
  const [keys, ofVault] = [generateKey(), new FolderBucket()]
  const { url, token } = await served({ store: await new FolderBucket().open(BUCKET) })
  const clientWith = (vault: Store) => connected(url, { token, encryption: { keys, vault } })
  await failsAs('unconfigured', async () => clientWith(await memoryStore()))
  const vault = await ofVault.open()
  await (await clientWith(vault)).append({
    ...EVENT,
    encrypt: { subject: 'ada' },
    payload: 'secret',
  })
  expect(await uploadedTo(ofVault)).toBe(await vault.head())
})

test("a client stores no event before its key is in the bucket of the vault's server", {
  tags: 'slow',
}, async () => {
  allowWarnings('BUCKET_FAILING')
  const ofVault = new FolderBucket()
  const [store, vault] = [await new FolderBucket().open(BUCKET), await ofVault.open()]
  const { url, token } = await served({ store })
  const encryption = { keys: generateKey(), vault: await clientOf(vault) }
  const client = await connected(url, { token, encryption })
  const append = () => client.append({ ...EVENT, encrypt: { subject: 'ada' }, payload: 'secret' })
  await vault.upload()
  const [head, bringBack] = [await store.head(), ofVault.takeAway()]
  for (const _ of [1, 2])
    await expect(append()).rejects.toMatchObject({ code: 'ERR_BUCKET', written: false })
  expect(await store.head()).toBe(head)
  bringBack()
  await append()
  expect(await uploadedTo(ofVault)).toBe(await vault.head())
})

test("a worker that decrypts gets no event whose key is not in the vault's bucket", {
  tags: 'slow',
}, async () => {
  const ofVault = new FolderBucket()
  const vault = await ofVault.open()
  const { url, token } = await served({ store: await new FolderBucket().open() })
  const client = await connected(url, { token, encryption: { keys: generateKey(), vault } })
  await client.consumers.create('mail', {}, { from: 'start', ...BUCKET })
  await client.append({ ...EVENT, encrypt: { subject: 'ada' }, payload: 'secret' })
  expect(await client.consumers.receive('mail', { waitMs: 20_000 })).toHaveLength(1)
  expect(await uploadedTo(ofVault)).toBe(await vault.head())
})

describe('without it, after the loss of the last writes', () => {
  test.each([false, true])(
    'handlers give their events the same ids again, connected: %s',
    { tags: 'slow' },
    async (isConnected) => {
      const bucket = new FolderBucket()
      const first = await bucket.open()
      await first.append({ entity: 'a', fact: 'subscribed' }, BUCKET)
      const ids = []
      for (const own of [first, await bucket.restored()]) {
        const store = isConnected ? await clientOf(own) : own
        for (const [cause, fact] of [
          ['subscribed', 'renewed'],
          ['renewed', 'invoiced'],
        ] as const) {
          const consumer = await store.consume(
            fact,
            { fact: cause },
            ({ entity }, { append }) => void append({ entity, fact }),
            { from: 'start' },
          )
          await consumer.upTo().then(() => consumer.close())
        }
        ids.push((await store.all().toArray()).map(({ id }) => id))
      }
      expect(ids[0]).toHaveLength(3)
      expect(ids[1]).toEqual(ids[0])
    },
  )

  test('a supplied id is told from a generated one, also of version 7 and after a redaction', async () => {
    const store = await memoryStore()
    const event = { ...EVENT, payload: { name: 'Ada' } }
    await store.append(event)
    await store.append({ ...event, entity: 'other', id: (await store.event(0))?.id })
    for (const change of [
      () => {},
      () => store.redact({ fact: 'f' }, { members: ['name'] }),
      () => store.compact(),
    ]) {
      await change()
      for (const one of [store, await clientOf(store)])
        expect((await one.all().toArray()).map(hasGeneratedId)).toEqual([true, false])
    }
  })

  test('tables are rebuilt if they may be, but not for another store', {
    tags: 'slow',
  }, async () => {
    const [bucket, database] = [new FolderBucket(), memoryDatabase()]
    const lost = await bucket.open()
    await lost.append(EVENT, BUCKET)
    await lost.append(EVENT)
    const ahead = await counting(lost, database)
    await ahead.upTo().then(() => ahead.close())
    const [store, options] = [await bucket.restored(), { rebuildAfterRestore: true }]
    const { message } = await rejected(() => counting(store, database), 'ERR_CHECKPOINT_DIVERGED')
    expect(message).toContain('rebuildAfterRestore')
    await rejected(
      async () => counting(await memoryStore(), database, options),
      'ERR_CHECKPOINT_DIVERGED',
    )
    await (await counting(store, database, options)).upTo()
    expect(countsIn(database)).toEqual({ e: 1 })
  })
})

test('a shared store has it at once beside a process without a bucket', {
  tags: 'slow',
}, async () => {
  const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
  const writer = await openStore(folder, { shared: true })
  const heir = await bucket.open({ shared: true, ...BUCKET }, folder)
  await Promise.all([writer.append(EVENT), heir.execute(count, 'a', decide)])
  expect(await uploadedTo(bucket)).toBe(1)
})
