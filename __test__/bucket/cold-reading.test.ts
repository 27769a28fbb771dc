// Cold segments read like local ones, and only reads of their events need the bucket.
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { Worker } from 'node:worker_threads'
import sqlite from 'node-sqlite3-wasm'
import { expect, onTestFinished, test, vi } from 'vitest'
import { generateKey, generateSigner, Store } from '../../index.js'
import { within } from '../../src/core/loop/time.js'
import { verifyEvent } from '../../src/proof/index.js'
import { projectInto } from '../../src/sql/index.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { nodeOf } from '../cluster/nodes.js'
import { run } from '../helpers/child.js'
import { coldFiles, fillSegments, offloading, SMALL } from '../helpers/compression.js'
import { rejectedArgument } from '../helpers/refusals.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { shrinkTimeouts } from '../helpers/timeouts.js'
import { allowWarnings, warningsOf } from '../helpers/warnings.js'
import { heldFiles } from '../simulation/resources.mjs'
import { FolderBucket } from './backups.js'
import { failsAs } from './buckets.js'
import { coldIn, coldStore, WatchedBucket } from './cold-stores.js'

allowWarnings('BUCKET_FAILING')

const EVENT = { entity: 'recent', fact: 'noted' }
const COUNT = { initial: () => 0, apply: (count: number) => count + 1 }
const { signer, verifier } = generateSigner('example.com/cold')

async function everyRead(store: Store) {
  const file = join(temporaryFolder(), 'events.ndjson')
  await store.export(file)
  const followed: number[] = []
  for await (const { position } of store.subscribe({ entity: 'order:4' }, { from: 'start' }))
    if (followed.push(position) === 350) break
  const results = {
    all: await store.all().toArray(),
    backwards: await store.all({ backwards: true, asOf: 2000, limit: 1500 }).toArray(),
    stream: await store.stream('order:3').toArray(),
    byClock: await store.query({ entity: 'order:1' }, { orderBy: 'clock' }).toArray(),
    indexed: await store.query({ payload: { number: 77 } }).toArray(),
    counted: await store.query({ fact: 'placed' }).count(),
    one: await store.event(1234),
    state: (await store.load(COUNT, 'order:5')).state,
    exported: readFileSync(file, 'utf8'),
    verified: (await store.verify()).ok,
    proved: verifyEvent(await store.proveEvent(5), verifier).event,
    followed,
  }
  return JSON.stringify(results)
}

test('every read gives the same result, embedded, read-only, shared and connected', async () => {
  const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
  const integrity = { keys: generateKey(), signer }
  const local = await openStore(folder, { ...SMALL, integrity })
  await local.indexes.create({ name: 'number', on: 'payload.number' })
  await fillSegments(local)
  const expected = await everyRead(local)
  await local.close()

  const options = { ...coldIn(bucket), integrity }
  const store = await openStore(folder, options)
  const early = await store.all({ limit: 100 }).toArray()
  await offloading(folder)
  expect(expected).toContain(JSON.stringify(early).slice(0, -1))
  expect(await everyRead(store)).toBe(expected)
  const reader = await openStore(folder, { readOnly: true, bucket: bucket.quiet, integrity })
  expect(await everyRead(reader)).toBe(expected)
  await store.close()

  await openStore(folder, { ...options, shared: true })
  const second = await openStore(folder, { ...options, shared: true })
  expect(await everyRead(second)).toBe(expected)
  const { url, token } = await second.serve({ host: '127.0.0.1', port: 0 })
  await using client = await Store.connect(url, { token })
  expect(await everyRead(client)).toBe(expected)
  const { bytes, coldBytes, diskBytes } = await client.stats()
  expect([coldBytes > 2.5e6, diskBytes < bytes - 0.9 * coldBytes]).toEqual([true, true])
}, 120_000)

test('a client counts and explains a query that has to fetch its events', {
  tags: 'slow',
}, async () => {
  const { open } = await coldStore(new FolderBucket())
  const filter = { payload: { number: 77 } }
  for (const [call, expected] of [
    ['count', 1],
    ['explain', expect.objectContaining({ recordsTouched: 3500 })],
  ] as const) {
    await using store = await open()
    const { url, token } = await store.serve({ host: '127.0.0.1', port: 0 })
    await using client = await Store.connect(url, { token })
    expect(await client.query(filter)[call]()).toEqual(expected)
  }
})

test('a cold node reads like a local one, and applies its appends without the bucket', {
  tags: 'slow',
}, async () => {
  const [journal, bucket] = [new MemoryJournal(), new FolderBucket()]
  const [cold, local] = [await nodeOf(journal, coldIn(bucket)), await nodeOf(journal, SMALL)]
  await fillSegments(local.store)
  await offloading(cold.folder)
  const bringBack = bucket.takeAway()
  await local.store.append({ entity: 'order:1', fact: 'paid' }, { expect: 349 })
  await cold.store.append({ entity: 'order:2', fact: 'paid' }, { expect: 349 })
  await local.store.delete('order:3')
  await cold.store.sync()
  bringBack()
  const textOf = async (store: Store) => JSON.stringify(await store.all().toArray())
  expect(await textOf(cold.store)).toBe(await textOf(local.store))
})

test('opening, stats(), ordinary appends and previousLink fetch nothing', {
  tags: 'slow',
}, async () => {
  const bucket = new WatchedBucket()
  let link: string | undefined
  const { open } = await coldStore(bucket, {}, async (store) => {
    await store.append(['dormant', 'deleted'].map((entity) => ({ entity, fact: 'noted' })))
    await store.indexes.create({ name: 'number', on: 'payload.number' })
    await store.delete('deleted')
    link = (await store.latest('dormant'))?.toJSON().link
  })
  const before = bucket.reads
  const store = await open()
  expect(await store.stats()).toMatchObject({ events: 3501, entities: 11 })
  await store.append({ entity: 'dormant', fact: 'woken' }, { expect: 0 })
  await store.append({ ...EVENT, id: crypto.randomUUID() })
  expect((await store.latest('dormant'))?.toJSON().previousLink).toBe(link)
  await store.upload()
  await store.close()
  expect(bucket.reads).toBe(before)
})

test('reads that wait for the bucket hold up neither the event loop nor local reads and appends', {
  tags: 'slow',
}, async () => {
  const bucket = new WatchedBucket()
  const store = await (await coldStore(bucket)).open()
  const release = bucket.hold()
  let settled = 0
  const waiting = Array.from({ length: 100 }, (_, nth) =>
    (nth % 2 ? store.event(nth * 20) : store.stream(`order:${nth % 10}`).toArray()).finally(
      () => settled++,
    ),
  )
  await vi.waitFor(() => expect(bucket.reads).toBeGreaterThan(2), 20_000)
  await store.append(Array.from({ length: 5000 }, () => EVENT))
  expect(await store.stream('recent').toArray()).toHaveLength(5000)
  await store.meta.set('value', 1)
  await store.upload()
  expect(settled).toBe(0)
  release()
  expect((await Promise.all(waiting)).flat()).toHaveLength(50 + 50 * 350)
})

test('close() does not wait for the bucket, and ends the reads that do', {
  tags: 'slow',
}, async () => {
  const bucket = new WatchedBucket()
  const store = await (await coldStore(bucket)).open()
  bucket.hold()
  const reads = [store.event(1), store.all().toArray(), store.verify()].map((read) =>
    read.catch(({ code }) => code),
  )
  await vi.waitFor(() => expect(bucket.reads).toBeGreaterThan(0), 20_000)
  // By itself, a read gives up on the bucket after ten seconds.
  const ended = store.close().then(() => Promise.all(reads))
  expect(await within(9000, ended, 'late')).toEqual(['ERR_CLOSED', 'ERR_CLOSED', 'ERR_CLOSED'])
})

test('an append that has to read a cold event fails alone while the bucket is silent', {
  tags: 'slow',
}, async () => {
  const bucket = new WatchedBucket()
  const first = { ...EVENT, id: crypto.randomUUID() }
  const store = await (await coldStore(bucket, {}, (early) => early.append(first))).open()
  const release = bucket.hold()
  const [retry, other] = [store.append(first), store.append(EVENT)]
  await failsAs('unreachable', () => retry)
  expect(await other).toMatchObject({ version: 1 })
  release()
  await vi.waitFor(
    async () => expect(await store.append(first)).toMatchObject({ duplicate: true, position: 0 }),
    20_000,
  )
})

test('without the bucket, cold reads fail, followers wait, and afterwards all is as before', {
  tags: 'slow',
}, async () => {
  const bucket = new FolderBucket()
  const store = await (await coldStore(bucket)).open()
  await store.append(EVENT)
  await store.upload()
  const bringBack = bucket.takeAway()
  for (const read of [
    () => store.event(1),
    () => store.stream('order:1').toArray(),
    () => store.load(COUNT, 'order:1'),
    () => store.verify(),
    () => store.export(join(temporaryFolder(), 'events.ndjson')),
    () => store.backup(temporaryFolder()),
  ])
    await failsAs('refused', read)
  const [handled, failures]: [number[], unknown[]] = [[], []]
  const filter = { entity: 'order:1' }
  await store.consume('mailer', filter, ({ position }) => void handled.push(position), {
    from: 'start',
    onRetry: (error) => void failures.push(error),
  })
  const first = store.subscribe(filter, { from: 'start' })[Symbol.asyncIterator]().next()
  await store.append(EVENT)
  expect(await store.stream('recent').count()).toBe(2)
  await sleep(1500)
  expect([handled, store.damage]).toEqual([[], []])
  bringBack()
  expect((await first).value).toMatchObject({ position: 1 })
  await vi.waitFor(() => expect(new Set(handled).size).toBe(350), 20_000)
  expect([handled.length, failures]).toEqual([350, []])
  expect(await store.verify()).toMatchObject({ ok: true, events: 3502 })
})

test('followers that wait for cold events say why, in stats() and in one warning', {
  tags: 'slow',
  timeout: 120_000,
}, async () => {
  shrinkTimeouts({ longWait: 100 })
  const bucket = new FolderBucket()
  const store = await (await coldStore(bucket)).open({ bucket: bucket.quiet })
  await store.upload()
  const problem = async () => (await store.stats()).bucket?.problem
  const bringBack = bucket.takeAway()
  const reason = expect.stringMatching(/waiting for cold events.*mount the disk/)
  const warnings = await warningsOf('BUCKET_FAILING', async () => {
    const projection = store.project(COUNT, { entity: 'order:1' })
    const subscription = store.subscribe({ entity: 'order:2' }, { from: 'start' })
    const first = subscription[Symbol.asyncIterator]().next()
    await new Promise((resolve) => process.once('warning', resolve))
    // Both try again meanwhile.
    await sleep(600)
    expect(await problem()).toEqual({ reason: 'refused', message: reason })
    bringBack()
    await Promise.all([projection.upTo(), first])
  })
  expect(warnings).toEqual([reason])
  expect(await problem()).toBeUndefined()
})

test('a store that is opened without its bucket says so at a cold read', {
  tags: 'slow',
}, async () => {
  const { open } = await coldStore(new FolderBucket())
  const store = await open({ bucket: false })
  await store.append(EVENT)
  expect((await failsAs('unconfigured', () => store.event(0))).message).toContain('--bucket')
})

test('localBytes keeps the newest segments, and removing it downloads nothing', {
  tags: 'slow',
}, async () => {
  const [bucket, folder] = [new WatchedBucket(), temporaryFolder()]
  const open = (localBytes?: number) =>
    openStore(folder, { ...SMALL, bucket: { url: bucket.url, localBytes } })
  for (const wrong of [-1, 0.5, '1GB'])
    await rejectedArgument(() => open(wrong as number), 'options.bucket.localBytes')
  const store = await open(3 << 20)
  await fillSegments(store)
  await offloading(folder, 1)
  await store.upload()
  await store.close()
  await (await open()).close()
  expect([coldFiles(folder), bucket.reads]).toEqual([
    [join(folder, 'segments', '0000000001.seg.cold')],
    0,
  ])
})

test('the events that a subscription has given stay whole after a compaction, and nothing is fetched for that', {
  tags: 'slow',
  timeout: 120_000,
}, async () => {
  const bucket = new WatchedBucket()
  const { folder, open } = await coldStore(bucket)
  const [store, reader] = [await open(), await open({ readOnly: true })]
  const expected = JSON.stringify(await store.stream('order:2', { limit: 2 }).toArray())
  const events = reader.subscribe({ entity: 'order:2' }, { from: 'start' })[Symbol.asyncIterator]()
  const given = [(await events.next()).value, (await events.next()).value]
  await store.delete('order:1')
  await store.compact()
  const before = bucket.reads
  if (process.platform === 'linux')
    await vi.waitFor(() => expect(heldFiles(folder)).toEqual([]), 80_000)
  expect([JSON.stringify(given), bucket.reads]).toEqual([expected, before])
})

test('a backwards read yields its local events without the bucket', { tags: 'slow' }, async () => {
  const bucket = new FolderBucket()
  const store = await (await coldStore(bucket)).open()
  await store.append({ entity: 'order:1', fact: 'paid' })
  await store.upload()
  const bringBack = bucket.takeAway()
  for (const read of [
    store.all({ backwards: true }),
    store.stream('order:1', { backwards: true }),
  ]) {
    const positions: number[] = []
    await failsAs('refused', async () => {
      for await (const { position } of read) positions.push(position)
    })
    expect(positions[0]).toBe(3500)
  }
  bringBack()
})

test('appends go on while an index waits for cold segments', { tags: 'slow' }, async () => {
  const bucket = new WatchedBucket()
  const store = await (await coldStore(bucket)).open()
  const release = bucket.hold()
  const built = store.indexes.create({ name: 'number', on: 'payload.number' })
  await vi.waitFor(() => expect(bucket.reads).toBeGreaterThan(0), 10_000)
  for (let round = 0; round < 3; round++) await fillSegments(store)
  release()
  await built
  expect(await store.query({ payload: { number: 77 } }).count()).toBe(4)
})

test('after an outage, a repeated retention.set() applies its rule, and upTo() of a table resolves', {
  tags: 'slow',
}, async () => {
  // The rule may also run in the background during the outage.
  allowWarnings('TASK_FAILING')
  const bucket = new FolderBucket()
  const store = await (await coldStore(bucket)).open()
  await store.upload()
  const bringBack = bucket.takeAway()
  const rule = {
    name: 'few',
    match: { entity: 'order:3', payload: { number: [3, 13] } },
    maxCount: 1,
  }
  await expect(store.retention.set(rule)).rejects.toMatchObject({
    code: 'ERR_BUCKET',
    written: true,
  })
  const database = new sqlite.Database()
  onTestFinished(() => database.close())
  await using table = await projectInto(store, database, {
    remove: 'never',
    name: 'table',
    match: { entity: 'order:1' },
    reset() {},
    apply() {},
  })
  const reached = table.upTo()
  await sleep(300)
  bringBack()
  await reached
  await store.retention.set(rule)
  expect(await store.stream('order:3').count()).toBe(349)
})

test('a worker that is terminated while it waits for the bucket releases the store', {
  tags: 'slow',
  timeout: 60_000,
}, async () => {
  const bucket = new WatchedBucket()
  const { folder, options, open } = await coldStore(bucket)
  const source = `const { workerData: { entry, folder, options } } = require('node:worker_threads')
    import(entry).then(async ({ Store }) => (await Store.open(folder, options)).verify())`
  bucket.hold()
  const entry = new URL('../../dist/index.js', import.meta.url).href
  const worker = new Worker(source, { eval: true, workerData: { entry, folder, options } })
  await vi.waitFor(() => expect(bucket.reads).toBeGreaterThan(0), 20_000)
  await worker.terminate()
  await vi.waitFor(open, 20_000)
})

test("a reader's events keep their names when their segment becomes cold and is then compacted", {
  tags: 'slow',
  timeout: 60_000,
}, async () => {
  const [folder, options] = [temporaryFolder(), coldIn(new FolderBucket())]
  const writer = await openStore(folder, options)
  await writer.append([
    { entity: 'kept', fact: 'first', tags: ['tag'] },
    { entity: 'gone', fact: 'second' },
  ])
  const reader = await openStore(folder, { readOnly: true, bucket: options.bucket })
  const [event] = await reader.all().toArray()
  await fillSegments(writer)
  await offloading(folder)
  await reader.latest('order:1')
  // The reader also checks its files by itself, every two seconds.
  await sleep(2500)
  await writer.delete('gone')
  await writer.compact()
  await reader.stream('order:1').toArray()
  expect([event?.fact, event?.tags]).toEqual(['first', ['tag']])
})

const OPEN_BRIEFLY = `
  import { readdirSync, readlinkSync } from 'node:fs'
  import { setTimeout as sleep } from 'node:timers/promises'
  const [path, url] = process.argv.slice(-2)
  // Opening makes no request, so the address needs no server.
  const s3 = { url: 's3://bucket/store?endpoint=http://127.0.0.1:1', credentials: { accessKeyId: 'id', secretAccessKey: 'secret' } }
  for (let ms = 0; ms < 200; ms += 5) {
    const store = await Store.open(path, { readOnly: true, bucket: ms % 10 === 0 ? { url } : s3 })
    await sleep(ms)
    await store.close()
  }
  process.once('beforeExit', () => {
    const targetOf = (descriptor) => { try { return readlinkSync('/proc/self/fd/' + descriptor) } catch { return '' } }
    console.log(JSON.stringify(readdirSync('/proc/self/fd').map(targetOf).filter((path) => /js$/.test(path))))
  })`

test.runIf(process.platform === 'linux')(
  "a store that closes while the bucket's thread is loading leaves no file open",
  { tags: 'slow', timeout: 90_000 },
  async () => {
    const bucket = new FolderBucket()
    const { folder } = await coldStore(bucket)
    const ended = await run(OPEN_BRIEFLY, [folder, bucket.url], [], 60_000)
    expect(ended).toMatchObject({ code: 0, stdout: '[]\n' })
  },
)

test("a shared store's writer waits for its thread for cold reads to load before it exits", {
  tags: 'slow',
}, async ({ skip }) => {
  const folder = temporaryFolder()
  const path = join(folder, 'bucket.mjs')
  // The thread for cold reads is started just before the uploader's. It loads until after the store has begun to close.
  const source = `
    import { existsSync, writeFileSync } from 'node:fs'
    import { setTimeout as sleep } from 'node:timers/promises'
    import { threadId } from 'node:worker_threads'
    const file = (name) => new URL(name, import.meta.url)
    writeFileSync(file('thread-' + threadId), '')
    await sleep(500)
    if (existsSync(file('thread-' + (threadId + 1)))) {
      writeFileSync(file('loading'), '')
      for (let n = 0; n < 500 && !existsSync(file('closing')); n++) await sleep(10)
      await sleep(400)
      writeFileSync(file('loaded'), '')
    }
    const objects = new Map()
    export default {
      put: async (key, body) => void objects.set(key, Buffer.from(body)),
      get: async (key) => objects.get(key),
      list: async (prefix) => [...objects.keys()].filter((key) => key.startsWith(prefix)),
      delete: async (key) => void objects.delete(key),
    }`
  writeFileSync(path, source)
  const store = await openStore(temporaryFolder(), {
    shared: true,
    bucket: { url: path, localBytes: 0 },
  })
  writeFileSync(join(folder, 'closing'), '')
  await store.close()
  skip(!existsSync(join(folder, 'loading')), 'the machine is so busy that the threads did not meet')
  expect(existsSync(join(folder, 'loaded'))).toBe(true)
})

/** Returns a reader that has not caught up since its store's first segments were filled and offloaded. */
async function laggingReader() {
  const [folder, bucket] = [temporaryFolder(), new WatchedBucket()]
  const store = await openStore(folder, coldIn(bucket))
  await store.append(EVENT)
  const reader = await openStore(folder, { readOnly: true, bucket: { url: bucket.url } })
  await fillSegments(store)
  await offloading(folder)
  const { position } = await store.append(EVENT)
  return { reader, bucket, position }
}

test('a reader that has fallen behind the offloading reads recent events without the bucket', {
  tags: 'slow',
  timeout: 60_000,
}, async () => {
  const { reader, bucket, position } = await laggingReader()
  const reads = bucket.reads
  const heads = await Promise.all(Array.from({ length: 8 }, () => reader.head()))
  expect(heads).toEqual(Array(8).fill(position))
  expect(await reader.latest(EVENT.entity)).toMatchObject({ position })
  expect(bucket.reads).toBe(reads)
  expect(await reader.stream('order:1').toArray()).toHaveLength(350)
})

test("backups by a reader that has fallen behind the offloading leave Node's pool to the bucket", {
  tags: 'slow',
  timeout: 60_000,
}, async () => {
  const { reader, position } = await laggingReader()
  const targets = Array.from({ length: 4 }, () => temporaryFolder())
  await Promise.all(targets.map((target) => reader.backup(target)))
  const copy = await openStore(targets[0] as string)
  expect(await copy.verify()).toMatchObject({ ok: true, events: position + 1 })
})
