// A store that uploads to its bucket, and what happens when the bucket fails or belongs to somebody else.
import { existsSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { describe, expect, test, vi } from 'vitest'
import { generateKey, Store } from '../../index.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { copyOf, nodeOf } from '../cluster/nodes.js'
import { COMPRESSING, compressedFiles, compression, SMALL } from '../helpers/compression.js'
import { rejected } from '../helpers/refusals.js'
import { embeddedContextOf, memoryStore, openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings, warningsOf } from '../helpers/warnings.js'
import { appendOrders, contentsOf, FolderBucket } from './backups.js'
import { failsAs, IN_MEMORY, moduleWith } from './buckets.js'

const EVENT = { entity: 'e', fact: 'f' }
const eventually = (check: () => Promise<unknown>) => vi.waitFor(check, { timeout: 20_000 })

describe('a store with a bucket', () => {
  test('uploads events, deletions and values, across segments and state logs', async () => {
    const bucket = new FolderBucket()
    const store = await bucket.open()
    const steps = [
      async () => {},
      () => appendOrders(store, 10),
      () => store.meta.set('value', 1),
      () => appendOrders(store, 2500),
      () => store.delete('order:3'),
      async () => {
        for (let nth = 0; nth < 12; nth++)
          await store.meta.set('value', String(nth).repeat(150_000))
      },
      () => appendOrders(store, 20_000),
    ]
    for (const step of steps) {
      await step()
      await store.upload()
      expect(await contentsOf(await bucket.restored())).toEqual(await contentsOf(store))
    }
    const [url, position] = [bucket.url, await store.head()]
    expect((await store.stats()).bucket).toEqual({
      url,
      position,
      lagMs: 0,
      problem: undefined,
      coldBytes: 0,
    })
  }, 120_000)

  test('uploads by itself and when it closes, and nothing while it is idle', async () => {
    const bucket = new FolderBucket()
    const store = await bucket.open({ bucket: { url: bucket.url, intervalMs: 10 } })
    await store.append(EVENT)
    await eventually(async () => expect((await store.stats()).bucket?.position).toBe(0))
    await store.upload()
    const keys = bucket.keys()
    await store.upload()
    expect(bucket.keys()).toEqual(keys)
    void store.append(EVENT)
    await store.close()
    expect(await (await bucket.restored()).head()).toBe(1)
  })

  test('uploads a file once, however often it is opened', { tags: 'slow' }, async () => {
    const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
    const session = async (events: number): Promise<string[]> => {
      const store = await bucket.open({}, folder)
      await appendOrders(store, events)
      await store.close()
      return bucket.keys('files/').filter((key) => key.endsWith('0001.seg.zst'))
    }
    await session(2500)
    expect(await session(1)).toEqual(await session(1))
    expect(await (await bucket.restored()).head()).toBe(2501)
  })

  test('works through a module, shared between processes, and connected', {
    tags: 'slow',
  }, async () => {
    const url = moduleWith(`${IN_MEMORY}\nexport default backend`)
    const folder = temporaryFolder()
    const open = () => openStore(folder, { shared: true, bucket: { url } })
    const [, second] = [await open(), await open()]
    const server = await second.serve({ port: 0 })
    await using client = await Store.connect(server.url, { token: server.token })
    for (const store of [second, client]) {
      const { position } = await store.append(EVENT)
      await store.upload()
      expect((await store.stats()).bucket).toMatchObject({ position, lagMs: 0 })
    }
  })

  test('checks the MACs of a protected store when it is restored', { tags: 'slow' }, async () => {
    const [bucket, integrity] = [new FolderBucket(), { keys: generateKey() }]
    const store = await bucket.open({ integrity })
    await appendOrders(store, 1500)
    await store.meta.set('value', 1)
    await store.upload()
    const copy = await bucket.restored({ integrity }, { integrity })
    expect(await contentsOf(copy)).toEqual(await contentsOf(store))
    await rejected(() => bucket.restored({ integrity: { keys: generateKey() } }), 'ERR_KEY')
  })

  test('is restored with its compressed segments in that form', { tags: 'slow' }, async () => {
    const [bucket, folder, copy] = [new FolderBucket(), temporaryFolder(), temporaryFolder()]
    const first = await bucket.open(COMPRESSING, folder)
    await appendOrders(first, 3500)
    await compression(folder)
    const contents = await contentsOf(first)
    await first.close()
    await (await bucket.open({}, folder)).close()
    expect(await contentsOf(await bucket.open({}, copy))).toEqual(contents)
    expect(compressedFiles(copy)).toHaveLength(compressedFiles(folder).length)
  })
})

test('a store without a bucket refuses upload(), and has no figures of one', async () => {
  const store = await memoryStore()
  await failsAs('unconfigured', () => store.upload())
  expect(await store.stats()).not.toHaveProperty('bucket')
})

describe('a bucket that fails', () => {
  allowWarnings('BUCKET_FAILING')

  test('stops no append, is reported once, and gets the rest afterwards', {
    tags: 'slow',
  }, async () => {
    const bucket = new FolderBucket()
    const store = await bucket.open()
    await store.upload()
    const bringBack = bucket.takeAway()
    allowWarnings('BUCKET_FAILING')
    for (const _ of [1, 2]) {
      await appendOrders(store, 1200)
      await failsAs('refused', () => store.upload())
    }
    expect(await store.problems()).toMatchObject([{ code: 'BUCKET_FAILING' }])
    const { bucket: stats } = await store.stats()
    expect(stats).toMatchObject({ position: -1, problem: { reason: 'refused' } })
    expect(stats?.lagMs).toBeGreaterThan(0)
    bringBack()
    await eventually(async () => expect((await store.stats()).bucket?.lagMs).toBe(0))
    expect(await contentsOf(await bucket.restored())).toEqual(await contentsOf(store))
  })

  test('lets an existing store open, but not an empty directory', async () => {
    const silent = moduleWith(`const never = () => new Promise(() => {})
      export default { put: never, get: never, list: never, delete: never }`)
    const refusing =
      moduleWith(`const no = async () => { throw Object.assign(new Error('no'), { retryable: false }) }
      export default { put: no, get: no, list: no, delete: no }`)
    const folder = join(temporaryFolder(), 'data')
    await failsAs('refused', () => Store.open(folder, { bucket: { url: refusing } }))
    await rejected(() => Store.open(folder, { create: false }), 'ERR_FORMAT')
    await (await Store.open(folder)).close()
    const store = await Store.open(folder, { bucket: { url: refusing } })
    await store.append(EVENT)
    expect(await warningsOf('BUCKET_FAILING', () => store.close())).toContainEqual(
      expect.stringContaining('closed before its last writes'),
    )
    const signal = AbortSignal.timeout(100)
    const opening = Store.open(folder, { bucket: { url: silent }, signal })
    await expect(opening).rejects.toMatchObject({ name: 'TimeoutError' })
    expect(await (await openStore(folder, { bucket: false })).head()).toBe(0)
  })

  test('gets everything again if it was emptied', { tags: 'slow' }, async () => {
    const bucket = new FolderBucket()
    const store = await bucket.open()
    await appendOrders(store, 1500)
    await store.upload()
    for (const key of bucket.keys()) rmSync(join(bucket.path, key))
    await failsAs('missing', () => store.upload())
    await store.upload()
    expect(await contentsOf(await bucket.restored())).toEqual(await contentsOf(store))
  })
})

describe('a prefix has one writer', () => {
  allowWarnings('BUCKET_FAILING')

  test('another store and a stale copy are refused, and displace nobody', {
    tags: 'slow',
  }, async () => {
    const [bucket, folder, other] = [new FolderBucket(), temporaryFolder(), temporaryFolder()]
    await (await Store.open(other)).close()
    const copyAfter = async (write: (store: Store) => Promise<unknown>): Promise<string> => {
      const store = await bucket.open({}, folder)
      await write(store)
      await store.close()
      return copyOf(folder)
    }
    const lacksEvent = await copyAfter((store) => store.append(EVENT))
    const lacksDeletion = await copyAfter((store) => store.append({ entity: 'a', fact: 'f' }))
    const otherDeletion = copyOf(folder)
    await copyAfter((store) => store.delete('e'))
    const fork = await Store.open(otherDeletion, { bucket: false })
    await fork.delete('a')
    await fork.close()
    const keys = bucket.keys()
    for (const one of [other, lacksEvent, lacksDeletion, otherDeletion])
      await failsAs('diverged', () => bucket.open({}, one))
    expect(bucket.keys()).toEqual(keys)
    expect(await (await openStore(lacksEvent, { bucket: false })).head()).toBe(0)
  })

  test('a complete backup goes on with the prefix, although it numbers its state log anew', {
    tags: 'slow',
  }, async () => {
    const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
    const store = await bucket.open()
    for (const value of [1, 2]) await store.meta.set('value', value)
    await store.compact()
    await store.backup(folder)
    await store.close()
    expect(
      bucket
        .keys('manifests/')
        .map((key) => readFileSync(join(bucket.path, key), 'utf8'))
        .join(),
    ).toContain('state/0000000002')
    expect(await (await bucket.open({}, folder)).meta.get('value')).toBe(2)
  })

  test('a copy that has set other values, or lacks a compaction, is refused', {
    tags: 'slow',
  }, async () => {
    for (const change of [(one: Store) => one.meta.set('paid', 1), (one: Store) => one.compact()]) {
      const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
      const store = await bucket.open()
      await store.append(EVENT)
      await store.delete(EVENT.entity)
      await store.meta.set('value', 1)
      await store.backup(folder)
      await change(store)
      await store.close()
      const copy = await openStore(folder)
      for (const value of [2, 3, 4, 5]) await copy.meta.set('value', value)
      await copy.close()
      await failsAs('diverged', () => bucket.open({}, folder))
    }
  })

  test("a bucket inside the store's directory, and the vault's prefix, are refused", {
    tags: 'slow',
  }, async () => {
    const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
    const inside = { url: pathToFileURL(join(folder, 'backup')).href }
    await rejected(() => Store.open(folder, { bucket: inside }), 'ERR_INVALID_ARGUMENT')
    const encryption = { keys: generateKey(), vault: await bucket.open() }
    await rejected(() => bucket.open({ encryption }, folder), 'ERR_INVALID_ARGUMENT')
  })

  test('a copy that lacks values of the bucket is refused', { tags: 'slow' }, async () => {
    const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
    const set = async (value: number): Promise<void> => {
      await using store = await bucket.open({}, folder)
      await store.meta.set('value', value)
    }
    await set(1)
    const copy = copyOf(folder)
    await set(2)
    await failsAs('diverged', () => bucket.open({}, copy))
  })

  test('new uploads are the ones that count after the leases were deleted', {
    tags: 'slow',
  }, async () => {
    const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
    for (const _ of [1, 2]) await (await bucket.open({}, folder)).close()
    for (const key of bucket.keys('leases/')) rmSync(join(bucket.path, key))
    const store = await bucket.open({}, folder)
    await store.append(EVENT)
    await store.upload()
    expect(await (await bucket.restored()).head()).toBe(0)
  })

  test('a writer that closes after a takeover warns that its last writes are not uploaded', {
    tags: 'slow',
  }, async () => {
    const bucket = new FolderBucket()
    const first = await bucket.open()
    await first.upload()
    bucket.expireLease()
    await bucket.open()
    await first.append(EVENT)
    expect(await warningsOf('BUCKET_FAILING', () => first.close())).toContainEqual(
      expect.stringContaining('Keep the directory'),
    )
  })

  test('a writer that was cut off stops writing when it sees the new lease', {
    tags: 'slow',
  }, async () => {
    const bucket = new FolderBucket()
    const first = await bucket.open()
    await first.append(EVENT)
    await first.upload()
    bucket.expireLease()
    const second = await bucket.open()
    await first.append({ entity: 'lost', fact: 'f' })
    await failsAs('locked', () => first.upload())
    await failsAs('locked', () => first.append(EVENT))
    await failsAs('locked', () => first.meta.set('value', 1))
    await failsAs('locked', () => first.delete('e'))
    await second.append({ entity: 'kept', fact: 'f' })
    await second.upload()
    expect(await contentsOf(await bucket.restored())).toEqual(await contentsOf(second))
  })

  test('an older disk of a node does not reuse the objects of its twin, whose files have other bytes', {
    tags: 'slow',
  }, async () => {
    allowWarnings('BUCKET_FAILING')
    const [journal, bucket, folder] = [new MemoryJournal(), new FolderBucket(), temporaryFolder()]
    const session = async (where: string, values: number[]) => {
      const store = await bucket.open({ journal: journal.way() }, where)
      for (const value of values) await store.meta.set('value', value)
      await store.sync()
      await vi.waitFor(() => store.upload(), 20_000)
      await store.close()
    }
    await session(folder, [1])
    const twin = copyOf(folder)
    await session(folder, [2, 3])
    await session(folder, [])
    await session(twin, [4, 5, 6, 7, 8, 9])
    await session(twin, [])
    expect(await (await bucket.restored({}, { readOnly: true })).meta.get('value')).toBe(9)
  })
})

test('a pinned state log can be uploaded after a compaction has replaced it', async () => {
  const store = await openStore(temporaryFolder())
  for (const value of [1, 2, 3]) await store.meta.set('value', `${value}`.repeat(60_000))
  const pin = await embeddedContextOf(store).addon.pin()
  await store.compact()
  const files = pin.files('state')
  expect(files.filter(({ isSealed }) => isSealed)).not.toEqual([])
  for (const { name } of files) expect((await pin.read(name, 0, 2 ** 30)).isLast).toBe(true)
  pin.release()
})

test('a node starts from its bucket, and gets the rest from the journal', {
  tags: 'slow',
}, async () => {
  const [journal, bucket] = [new MemoryJournal(), new FolderBucket()]
  const a = await nodeOf(journal, { ...SMALL, bucket: bucket.quiet })
  const b = await nodeOf(journal)
  await appendOrders(a.store, 1500)
  await a.store.upload()
  await a.store.close()
  await b.store.append(EVENT)
  const replaced = await nodeOf(journal, { bucket: bucket.quiet })
  expect(existsSync(join(replaced.folder, 'segments', '0000000002.seg'))).toBe(true)
  await replaced.store.append(EVENT)
  await replaced.store.upload()
  expect((await replaced.store.stats()).bucket).toMatchObject({ position: 1501, lagMs: 0 })
  const copy = await bucket.restored({}, { readOnly: true })
  expect(await contentsOf(copy)).toEqual(await contentsOf(replaced.store))
})
