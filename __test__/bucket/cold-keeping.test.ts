// Offloading, purging, restoring and repairing a store whose old segments are only in its bucket.
import { spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { describe, expect, test, vi } from 'vitest'
import { generateKey, Store } from '../../index.js'
import { readBucketRecord } from '../../src/bucket/record.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { expectEqual, filesWith, nodeOf } from '../cluster/nodes.js'
import { tetralog } from '../helpers/command.js'
import { coldFiles, fillSegments, hasZstd, offloading, SMALL } from '../helpers/compression.js'
import { httpGet } from '../helpers/http-get.js'
import { rejectedArgument } from '../helpers/refusals.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'
import { contentsOf, FolderBucket, objectsOfFixture } from './backups.js'
import { failsAs, IN_MEMORY, moduleWith } from './buckets.js'
import { coldIn, coldStore, WatchedBucket } from './cold-stores.js'

allowWarnings('BUCKET_FAILING')

const eventually = (check: () => unknown) => vi.waitFor(check, { timeout: 25_000, interval: 100 })

/** The path of the object with the first cold segment. */
function objectOf(bucket: FolderBucket, folder: string): string {
  const coldFile = readFileSync(coldFiles(folder)[0] as string)
  return join(bucket.path, bucket.keys('files/').find((key) => coldFile.includes(key)) as string)
}

test('a segment stays on the disk while the bucket returns other bytes than it was given', async () => {
  const folder = temporaryFolder()
  const url = moduleWith(`${IN_MEMORY}
    const get = async (key) => key.startsWith('files/') ? objects.get(key).subarray(1) : backend.get(key)
    export default { ...backend, get }`)
  const store = await openStore(folder, coldIn({ url }))
  await fillSegments(store)
  await eventually(async () =>
    expect((await store.stats()).bucket?.problem).toMatchObject({ reason: 'missing' }),
  )
  expect(coldFiles(folder)).toEqual([])
  expect(await store.verify()).toMatchObject({ ok: true, events: 3500 })
})

test('a segment stays on the disk if its manifest is not stored, or its lease is not confirmed after that', async () => {
  const refusal = `throw Object.assign(new Error('denied'), { retryable: false })`
  const isCold = `key.startsWith('manifests/') && Buffer.from(body).includes('.cold')`
  for (const methods of [
    `async put(key, body) { if (${isCold}) ${refusal}; objects.set(key, body) }`,
    `async put(key, body) { objects.set(key, body); if (${isCold}) objects.set('leases/9999999999-0000000000000000', objects.get((await backend.list('leases/'))[0])) }`,
  ]) {
    const folder = temporaryFolder()
    const url = moduleWith(`${IN_MEMORY}\nexport default { ...backend, ${methods} }`)
    const local = await openStore(folder, SMALL)
    await fillSegments(local)
    await local.close()
    const store = await openStore(folder, coldIn({ url }))
    await eventually(async () => expect((await store.stats()).bucket?.problem).toBeDefined())
    expect(coldFiles(folder)).toEqual([])
  }
})

test('offloading continues after one failure, without waiting for a long interval', {
  tags: 'slow',
  timeout: 60_000,
}, async () => {
  const folder = temporaryFolder()
  const url = moduleWith(`${IN_MEMORY}
    let hasFailed = false
    async function put(key, body) {
      if (hasFailed || !key.includes('.cold')) return backend.put(key, body)
      hasFailed = true
      throw Object.assign(new Error('denied'), { retryable: false })
    }
    export default { ...backend, put }`)
  const bucket = { url, localBytes: 0, intervalMs: 3_600_000 }
  const store = await openStore(folder, { ...SMALL, bucket })
  await fillSegments(store)
  await offloading(folder)
  await eventually(async () => expect((await store.stats()).bucket?.problem).toBeUndefined())
})

test('a compaction of cold segments rejects if the thread that offloads has stopped', {
  tags: 'slow',
  timeout: 60_000,
}, async () => {
  allowWarnings('TETRALOG_HANDLER_FAILED')
  const [folder, bucket] = [temporaryFolder(), new WatchedBucket()]
  const signal = join(temporaryFolder(), 'stop')
  const url = moduleWith(`import { existsSync } from 'node:fs'
    import backend from ${JSON.stringify(pathToFileURL(bucket.url))}
    const put = (key, body) => existsSync(${JSON.stringify(signal)}) ? process.exit() : backend.put(key, body)
    export default { ...backend, put }`)
  const store = await openStore(folder, coldIn({ url }))
  // These do not compress, so the compaction writes more than it may keep on the disk.
  for (let batch = 0; batch < 66; batch++) {
    const eventOf = (_: unknown, nth: number) => ({
      entity: `order:${nth}`,
      fact: 'placed',
      payload: randomBytes(1000),
    })
    await store.append(Array.from({ length: 100 }, eventOf))
  }
  await offloading(folder, 6)
  writeFileSync(signal, '')
  await store.delete('order:1')
  const stopped = { code: 'ERR_BUCKET', message: expect.stringContaining('stopped') }
  await expect(store.upload()).rejects.toMatchObject(stopped)
  await expect(store.compact()).rejects.toMatchObject(stopped)
})

describe.skipIf(!hasZstd)('purging (needs zstd)', () => {
  test('deletions, redactions and retention rules reach cold segments and their objects', {
    tags: 'slow',
    timeout: 60_000,
  }, async () => {
    const bucket = new FolderBucket()
    const { folder, open } = await coldStore(bucket)
    const store = await open()
    await store.delete('order:1')
    await store.redact('order:2')
    await store.retention.set({ name: 'few', match: { entity: 'order:3' }, maxCount: 1 })
    await eventually(async () => expect(await store.stream('order:3').count()).toBe(1))
    await store.delete('order:3')
    await store.retention.delete('few')
    const before = await contentsOf(store)
    expect(bucket.objectsWith('note of order:1')).not.toEqual([])
    await store.compact({ purgeBucket: true })
    for (const text of ['order:1', 'order:2', 'order:3'].map((name) => `note of ${name}`))
      expect([bucket.objectsWith(text), filesWith(folder, text)]).toEqual([[], []])
    await offloading(folder, 2)
    expect(await contentsOf(store)).toEqual(before)
    expect(await contentsOf(await bucket.restored())).toEqual(before)
    expect((await store.verify()).ok).toBe(true)
  })

  test('a purge reaches the bucket while offloading fails', {
    tags: 'slow',
    timeout: 60_000,
  }, async () => {
    const bucket = new WatchedBucket()
    const url = moduleWith(`import backend from ${JSON.stringify(pathToFileURL(bucket.url))}
      const refusal = Object.assign(new Error('denied'), { retryable: false })
      export default { ...backend, put: (key, body) => key.includes('.cold') ? Promise.reject(refusal) : backend.put(key, body) }`)
    const store = await openStore(temporaryFolder(), coldIn({ url }))
    await fillSegments(store)
    await store.delete('order:1')
    await store
      .compact({ purgeBucket: true })
      .catch((error) => expect(error.code).toBe('ERR_BUCKET'))
    await eventually(() => expect(bucket.files.objectsWith('note of order:1')).toEqual([]))
  })
})

test('an erasure makes cold events unreadable, without a read of them', {
  tags: 'slow',
}, async () => {
  const bucket = new WatchedBucket()
  const encryption = { keys: generateKey(), vault: await new FolderBucket().open() }
  const secret = {
    entity: 'user:1',
    fact: 'registered',
    payload: 'Ada',
    encrypt: { subject: 'ada' },
  }
  const { open } = await coldStore(bucket, { encryption }, (store) => store.append(secret))
  const store = await open()
  expect((await store.event(0))?.payload).toBe('Ada')
  await store.erase('ada')
  await store.close()
  const before = bucket.reads
  const again = await open()
  expect(bucket.reads).toBe(before)
  expect(await again.event(0)).toMatchObject({ erased: true })
})

test('a new machine downloads no cold segment, not even for a declared index', {
  tags: 'slow',
}, async () => {
  const bucket = new WatchedBucket()
  const { options, open } = await coldStore(bucket, {}, (store) =>
    store.indexes.create({ name: 'number', on: 'payload.number' }),
  )
  const old = await open()
  const expected = await contentsOf(old)
  await old.close()
  const [folder, before] = [temporaryFolder(), bucket.reads]
  const store = await openStore(folder, options)
  await store.append({ entity: 'order:1', fact: 'paid' }, { expect: 349 })
  expect(await store.query({ payload: { number: 3499 } }).count()).toBe(1)
  expect([coldFiles(folder).length, bucket.reads]).toEqual([3, before])
  expect((await contentsOf(store)).events.slice(0, -1)).toEqual(expected.events)
})

test('a restore and a backup are local stores, and a copy of the prefix serves the cold one', {
  tags: 'slow',
}, async () => {
  const [bucket, other] = [new FolderBucket(), new FolderBucket()]
  const { folder, open } = await coldStore(bucket)
  const [store, backup] = [await open(), temporaryFolder()]
  const expected = await contentsOf(store)
  await store.backup(backup)
  await store.close()
  const restored = await bucket.restored()
  const moved = { bucket: { ...coldIn(other).bucket, movedFrom: bucket.url } }
  const misled = await open(moved)
  for (const call of [() => misled.upload(), () => misled.event(0)]) await failsAs('refused', call)
  await expect(misled.upload()).rejects.toThrow(`it last uploaded to ${bucket.url}`)
  await misled.sync()
  await misled.close()
  expect((await readBucketRecord(folder))?.url).toBe(bucket.url)
  await Store.restore(bucket.quiet, other.quiet)
  rmSync(bucket.path, { recursive: true })
  for (const copy of [restored, await openStore(backup), await open(moved)])
    expect(await contentsOf(copy)).toEqual(expected)
  await eventually(async () => expect((await readBucketRecord(folder))?.url).toBe(other.url))
})

test('a cold node cannot be cloned, and a new one starts from a copy of its prefix', {
  tags: 'slow',
  timeout: 120_000,
}, async () => {
  const [journal, bucket, other] = [new MemoryJournal(), new FolderBucket(), new FolderBucket()]
  const first = await nodeOf(journal, coldIn(bucket))
  await fillSegments(first.store)
  await offloading(first.folder)
  const { url, token } = await first.store.serve({ host: '127.0.0.1', port: 0 })
  const cloning = await tetralog(['clone', url, temporaryFolder(), '--token', token as string])
  expect([cloning.code, cloning.stderr]).toEqual([1, expect.stringContaining('--to-bucket')])
  await Store.restore(bucket.quiet, other.quiet)
  const second = await nodeOf(journal, coldIn(other))
  await second.store.append({ entity: 'order:1', fact: 'paid' })
  await expectEqual(first.store, second.store)
  expect(coldFiles(second.folder).length).toBeGreaterThanOrEqual(3)
})

test('a lost object is no damage, and its events return with it', { tags: 'slow' }, async () => {
  const bucket = new FolderBucket()
  const { folder, open } = await coldStore(bucket)
  const path = objectOf(bucket, folder)
  const bytes = readFileSync(path)
  const store = await open()
  for (const lose of [() => rmSync(path), () => writeFileSync(path, Buffer.alloc(bytes.length))]) {
    lose()
    await failsAs('missing', () => store.event(0))
    await failsAs('missing', () => store.verify())
  }
  writeFileSync(path, bytes)
  expect([(await store.event(0))?.position, (await store.verify()).ok]).toEqual([0, true])
})

test('a lost object is listed as a problem', { tags: 'slow' }, async () => {
  const bucket = new FolderBucket()
  const { folder, open } = await coldStore(bucket)
  rmSync(objectOf(bucket, folder))
  allowWarnings('BUCKET_FAILING')
  const store = await open()
  await store.upload()
  expect(await store.problems()).toMatchObject([
    { code: 'BUCKET_FAILING', message: expect.stringContaining('only copy') },
  ])
})

test('a repair replaces a damaged cold file, and gives up a lost object only in the right prefix', {
  tags: 'slow',
  timeout: 120_000,
}, async () => {
  const bucket = new FolderBucket()
  const { folder, open } = await coldStore(bucket)
  const path = objectOf(bucket, folder)
  writeFileSync(coldFiles(folder)[1] as string, 'damaged')
  await failsAs('unconfigured', () => Store.repair(folder, { bucket: false }))
  expect(await Store.repair(folder, { bucket: bucket.quiet })).toMatchObject({
    events: 3500,
    lost: { events: 0 },
  })
  rmSync(path)
  await failsAs('diverged', () => Store.repair(folder, { bucket: new FolderBucket().quiet }))
  const { lost } = await Store.repair(folder, { bucket: bucket.quiet })
  expect(lost.events).toBeGreaterThan(500)
  await rejectedArgument(() => Store.protect(folder, { keys: generateKey() }), 'path')
  const store = await open()
  await store.append({ entity: 'order:1', fact: 'paid' })
  await store.upload()
  expect(await store.all().count()).toBe(3501 - lost.events)
  expect(await contentsOf(await bucket.restored())).toEqual(await contentsOf(store))
})

test('a repair restores a damaged tombstone in a cold file from its local copy', {
  tags: 'slow',
}, async () => {
  const bucket = new FolderBucket()
  const { folder, open } = await coldStore(bucket, {}, async (store) => {
    await store.append({ entity: 'cart:1', fact: 'opened' })
    await store.delete({ entity: 'cart:1' })
  })
  // In the copy, the tombstone follows 32 bytes of header and 28 bytes that locate it.
  const copy = readFileSync(join(folder, 'segments/deletions')).subarray(60)
  const path = coldFiles(folder)[0] as string
  const bytes = readFileSync(path)
  const at = bytes.indexOf(copy.subarray(0, 16))
  writeFileSync(path, bytes.fill(0x55, at, at + 16))
  const { steps, lost } = await Store.repair(folder, { bucket: bucket.quiet })
  expect([steps[0]?.action, lost.events]).toEqual(['deletions', 0])
  const store = await open()
  expect([await store.all().count(), (await store.verify()).ok]).toEqual([3500, true])
})

test('commands read and purge a cold store, and info and the metrics show what is cold', {
  tags: 'slow',
}, async () => {
  const bucket = new FolderBucket()
  const { folder, open } = await coldStore(bucket)
  const run = (...words: string[]) => tetralog([...words, '--bucket', bucket.url])
  expect((await tetralog(['info', folder, '--table'])).stdout).toMatch(
    /\ncold +2\.\d M.*\nlocal +\d/,
  )
  expect((await tetralog(['verify', folder])).stderr).toContain('--bucket')
  expect((await run('verify', folder)).code).toBe(0)
  expect((await run('backup', folder, temporaryFolder())).code).toBe(0)
  expect((await run('delete', folder, '--entity', 'order:1', '--yes')).code).toBe(0)
  expect((await run('compact', folder)).code).toBe(0)
  const store = await open()
  await eventually(async () => expect((await store.stats()).coldBytes).toBeGreaterThan(1e6))
  const { url, token } = await store.serve({ host: '127.0.0.1', port: 0 })
  const answer = await httpGet(`${url}/metrics`, token)
  expect(await answer.text()).toMatch(/^tetralog_cold_bytes \d{7}$/m)
  expect((await tetralog(['serve', folder, '--local-bytes', '1GB'])).stderr).toContain(
    'needs --bucket',
  )
})

describe('the bucket of format 1 with cold segments', () => {
  const points = JSON.parse(readFileSync('__test__/fixtures/cold-1/points.json', 'utf8'))
  // The fixture's last restore point is older than the time for which points are kept.
  allowWarnings('CLOCK_OFF')

  test('starts a new machine', async () => {
    const folder = temporaryFolder()
    const store = await new FolderBucket(objectsOfFixture('cold-1')).open({}, folder)
    const events = await store.all().toArray()
    expect(events.map(({ checkpoint }) => checkpoint)).toEqual(points.at(-1).checkpoints)
    expect([coldFiles(folder).length, (await store.verify()).ok]).toEqual([2, true])
  })

  test('is read by the reader in Python', { tags: 'slow' }, async ({ skip }) => {
    const python = process.env.TETRALOG_PYTHON
    if (python === undefined) return skip()
    const [bucket, folder] = [new FolderBucket(objectsOfFixture('cold-1')), temporaryFolder()]
    await (await bucket.open({}, folder)).close()
    const check = (...words: string[]) =>
      spawnSync(python, ['scripts/check-format.py', folder, ...words], { encoding: 'utf8' })
    expect(check().status).toBe(2)
    expect(check(`--bucket=${bucket.path}`)).toMatchObject({
      status: 0,
      stdout: expect.stringContaining(' 5 events'),
    })
  })
})
