// Wrong directories, wrong URLs and lost objects must not cost the last copy of anything.
// @module-tag slow
import {
  existsSync,
  linkSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { Store } from '../../index.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { copyOf, EVENT, nodeOf } from '../cluster/nodes.js'
import { tetralog } from '../helpers/command.js'
import { coldFiles, fillSegments, offloading } from '../helpers/compression.js'
import { rejected, rejectedArgument } from '../helpers/refusals.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings, warningsOf } from '../helpers/warnings.js'
import { FolderBucket } from './backups.js'
import { failsAs } from './buckets.js'
import { coldIn, coldStore, WatchedBucket } from './cold-stores.js'

vi.setConfig({ testTimeout: 120_000 })
allowWarnings('BUCKET_FAILING')

const lengthOf = async (store: Store) => (await store.all().toArray()).length

function lose(bucket: FolderBucket, pattern: RegExp): void {
  const keys = bucket.keys().filter((key) => pattern.test(key))
  expect(keys).not.toEqual([])
  for (const key of keys) rmSync(join(bucket.path, key))
}

/** A snapshot of a volume keeps the inodes of its files. */
function snapshotOf(folder: string): string {
  const copy = copyOf(folder)
  rmSync(join(copy, 'WRITER'))
  linkSync(join(folder, 'WRITER'), join(copy, 'WRITER'))
  return copy
}

async function closedStore(bucket = new FolderBucket(), folder = temporaryFolder()) {
  await using store = await bucket.open({}, folder)
  await store.append(EVENT)
  return { bucket, folder }
}

test('a command is refused on any kind of copy, and with another prefix', async () => {
  const [bucket, other, backup, restored] = [
    new FolderBucket(),
    new FolderBucket(),
    temporaryFolder(),
    temporaryFolder(),
  ]
  const { folder, options } = await coldStore(bucket)
  await tetralog(['backup', folder, backup, '--bucket', bucket.url])
  await Store.restore(bucket.quiet, restored)
  const keys = bucket.keys()
  for (const copy of [backup, restored, copyOf(folder), snapshotOf(folder)]) {
    const { code, stderr } = await tetralog([
      'delete',
      copy,
      '--entity',
      'order:*',
      '--yes',
      '--bucket',
      bucket.url,
    ])
    expect([code, stderr]).toEqual([1, expect.stringContaining('--no-bucket')])
  }
  await failsAs('diverged', async () => (await openStore(backup, options)).upload())
  expect(bucket.keys()).toEqual(keys)

  const local = await closedStore()
  expect((await tetralog(['compact', local.folder, '--bucket', other.url])).stderr).toContain(
    local.bucket.url,
  )
  expect(existsSync(other.path)).toBe(false)
})

test("a node does not take a prefix with another node's cold segments", async () => {
  const [journal, options] = [new MemoryJournal(), coldIn(new FolderBucket())]
  const second = await nodeOf(journal)
  const first = await nodeOf(journal, options)
  await fillSegments(first.store)
  await offloading(first.folder)
  await first.store.close()
  await second.store.sync().then(() => second.store.close())
  const { store } = await nodeOf(journal, { ...options, folder: second.folder })
  expect((await failsAs('diverged', () => store.upload())).message).toContain('only copy')
})

test('a repair does not make an outdated snapshot acceptable', async () => {
  const bucket = new FolderBucket()
  const { folder, open, options } = await coldStore(bucket)
  const [snapshot, store] = [snapshotOf(folder), await open()]
  await store.delete('order:1')
  await store.compact({ purgeBucket: true }).then(() => store.close())
  await Store.repair(snapshot, { bucket: bucket.quiet }).catch(() => {})
  await failsAs('diverged', async () => (await openStore(snapshot, options)).upload())
})

test('a snapshot of a running store opens, but leaves the lease to the original', async () => {
  const { bucket, folder } = await closedStore()
  const [snapshot, original] = [snapshotOf(folder), await bucket.open({}, folder)]
  await original.upload()
  const twin = await bucket.open({}, snapshot)
  const refusal = failsAs('locked', () => twin.upload())
  const path = join(bucket.path, bucket.keys('leases/').at(-1) as string)
  writeFileSync(path, JSON.stringify({ ...JSON.parse(readFileSync(path, 'utf8')), at: 1 }))
  await refusal
  await failsAs('locked', () => twin.append(EVENT))
  await original.append(EVENT, { durability: 'bucket' })
})

test('a folder that has vanished or is empty is used again only after a takeover', async () => {
  const { bucket, folder } = await closedStore()
  bucket.takeAway()
  const store = await bucket.open({}, folder)
  await failsAs('refused', () => store.upload())
  mkdirSync(bucket.path)
  await failsAs('refused', () => store.upload())
  expect((await tetralog(['takeover', folder, '--bucket', bucket.url, '--yes'])).code).toBe(0)
  await vi.waitFor(() => store.upload(), 20_000)
  expect(await lengthOf(await bucket.restored())).toBe(1)
})

test('a takeover says what is at stake, and works once, for one directory', async () => {
  const { bucket, folder } = await closedStore()
  const [stale, other] = [copyOf(folder), copyOf(folder)]
  await closedStore(bucket, folder)
  const takeover = (path: string, ...more: string[]) =>
    tetralog(['takeover', path, '--bucket', bucket.url, ...more])
  const start = async (path: string) => {
    await using store = await bucket.open({}, path)
    await store.upload()
  }
  expect((await takeover(stale)).stdout).toContain('it ends at position 1, and this copy at 0')
  await failsAs('diverged', () => start(stale))
  expect((await takeover((await closedStore()).folder, '--yes')).stderr).toContain('another store')
  await takeover(stale, '--yes')
  await failsAs('diverged', () => start(other))
  await start(stale)
  expect(await lengthOf(await bucket.restored())).toBe(1)
  await failsAs('diverged', () => start(folder))
  await takeover(folder, '--yes')
  await start(folder)
  await failsAs('diverged', () => start(stale))
})

test('the directory that was rolled back is refused by the new prefix', async () => {
  const { bucket, folder } = await closedStore()
  await closedStore(bucket, folder)
  const next = new FolderBucket()
  await Store.restore(bucket.quiet, { url: next.url }, { asOf: 0 })
  for (let start = 0; start < 2; start++) {
    const moving = async () => (await next.open({ bucket: next.after(bucket) }, folder)).upload()
    expect((await failsAs('diverged', moving)).message).toContain('rolled back')
    await using store = await next.open()
    await store.upload()
    expect(await lengthOf(store)).toBe(1)
  }
  const { stderr } = await tetralog(['verify', folder, '--bucket', next.url])
  expect(stderr).toContain('it ends at position 0, and the store at 1')
  expect(stderr).toContain(`uploads to ${bucket.url}`)
})

test('an import does not restore a cold store and take its prefix', async () => {
  const bucket = new FolderBucket()
  await coldStore(bucket)
  const [keys, file] = [bucket.keys(), join(temporaryFolder(), 'events.ndjson')]
  writeFileSync(file, `${JSON.stringify(EVENT)}\n`)
  const { stderr } = await tetralog([
    'import',
    temporaryFolder(),
    file,
    '--create',
    '--bucket',
    bucket.url,
  ])
  expect(stderr).toContain("only copy of another directory's cold events")
  expect(bucket.keys()).toEqual(keys)
})

test('a prefix without manifests is not empty, and its own cold store begins a new history there', async () => {
  const bucket = new FolderBucket()
  const { open } = await coldStore(bucket)
  lose(bucket, /^(manifests|increments)/)
  await failsAs('missing', () => bucket.open())
  const stranger = await closedStore()
  const moving = { bucket: bucket.after(stranger.bucket) }
  await failsAs('diverged', async () => (await bucket.open(moving, stranger.folder)).upload())
  await rejectedArgument(() => Store.restore(stranger.bucket.quiet, bucket.quiet), 'target')
  await (await open()).compact()
  expect(await lengthOf(await bucket.restored())).toBe(3500)
})

test.each([/seg\.zst$/, /^increments/])(
  'verify notices lost objects like %s, and a start uploads them again',
  async (pattern) => {
    const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
    const store = await bucket.open({}, folder)
    await store.upload()
    await store.append(EVENT).then(() => store.close())
    const isOk = async () =>
      JSON.parse((await tetralog(['verify', folder, '--bucket', bucket.url])).stdout).ok
    lose(bucket, pattern)
    expect(await isOk()).toBe(false)
    await failsAs('missing', () => bucket.open())
    expect(await warningsOf('BUCKET_FAILING', () => closedStore(bucket, folder))).toHaveLength(1)
    expect(await isOk()).toBe(true)
  },
)

test('restores and copies do without indexes and cold files', async () => {
  const [bucket, copy] = [new FolderBucket(), new FolderBucket()]
  await coldStore(bucket)
  lose(bucket, /1\.idx\.zst$|2\.seg\.cold\.zst$/)
  await Store.restore(bucket.quiet, copy.quiet)
  for (const one of [bucket, copy]) expect(await lengthOf(await one.open())).toBe(3500)
})

test('a lost cold segment is a problem from the start, until a repair on any disk', async () => {
  const bucket = new FolderBucket()
  const { folder, open, options } = await coldStore(bucket)
  lose(bucket, /01\.seg\.zst$/)
  const store = await open()
  await store.upload()
  expect((await store.stats()).bucket?.problem?.reason).toBe('missing')
  await store.close()
  const moved = copyOf(folder)
  const { lost } = await Store.repair(moved, { bucket: bucket.quiet })
  await (await openStore(moved, options)).upload()
  expect(await lengthOf(await bucket.restored())).toBe(3500 - lost.events)
})

test('a prefix accepts its store after a repair has given up the newest event, and moved a tombstone', async () => {
  const bucket = new FolderBucket()
  const { folder, open } = await coldStore(bucket)
  const store = await open()
  await store.append([{ entity: 'gone', fact: 'f' }, EVENT])
  await store.delete('gone')
  // This seals the segment with the newest event, which then goes cold.
  await store.compact()
  await offloading(folder, 4)
  await store.delete({ id: (await store.event(0))?.id as string })
  await store.close()
  lose(bucket, /04\.\d+\.seg\.zst$/)
  const { lost } = await Store.repair(folder, { bucket: bucket.quiet })
  expect(lost.positions?.to).toBe(3501)
  await (await open()).upload()
  expect(await lengthOf(await bucket.restored())).toBe(3500 - lost.events)
})

test('a prefix accepts its repaired store after a compaction has merged the salvaged segment', async () => {
  const bucket = new FolderBucket()
  const { folder, open } = await coldStore(bucket)
  let lost = 0
  for (const pattern of [/02\.seg\.zst$/, /03\.seg\.zst$/]) {
    await (await open()).close()
    lose(bucket, pattern)
    lost += (await Store.repair(folder, { bucket: bucket.quiet })).lost.events
  }
  const segments = () => readdirSync(join(folder, 'segments')).filter((name) => /\.seg/.test(name))
  const [before, bringBack] = [segments(), bucket.takeAway()]
  const cutOff = await open()
  await cutOff.compact().catch(() => {})
  await cutOff.close()
  expect(segments().length).toBeLessThan(before.length)
  bringBack()
  await (await open()).upload()
  expect(await lengthOf(await bucket.restored())).toBe(3500 - lost)
})

test('commands keep to the segment size, and neither they nor info read cold segments needlessly', async () => {
  const bucket = new WatchedBucket()
  const { folder, open } = await coldStore(bucket, {}, (store) => store.append(EVENT))
  const store = await open()
  await store.redact('order:7', { members: ['number'] })
  await store.compact()
  await offloading(folder, 4)
  await store.close()
  expect((await tetralog(['info', folder])).stdout).toContain('coldBytes')
  const [reads, cold] = [bucket.reads, coldFiles(folder)]
  expect((await tetralog(['compact', folder, '--bucket', bucket.url])).code).toBe(0)
  expect([bucket.reads, coldFiles(folder)]).toEqual([reads, cold])
  const again = await open()
  await again.redact('order:7', { members: ['note'] })
  expect((await again.compact()).events).toBe(350)
})

test.each(['first', 'later', 'compacted'])(
  'a backup with swapped arguments keeps a %s value',
  async (which) => {
    const [folder, backup] = [temporaryFolder(), temporaryFolder()]
    const store = await openStore(folder)
    await store.append(EVENT)
    if (which !== 'first') await store.meta.set('invoice', 1)
    await store.backup(backup)
    await store.meta.set('invoice', 2)
    if (which === 'compacted') await store.compact()
    await store.close()
    const swapped = await openStore(backup, { readOnly: true })
    await rejected(() => swapped.backup(folder), 'ERR_FORMAT')
    await swapped.close()
    await (await openStore(folder)).backup(backup)
    expect(await (await openStore(backup)).meta.get('invoice')).toBe(2)
  },
)
