// Store.repair() with a bucket.

import {
  cpSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  truncateSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { generateKey, Store, type StoreOptions } from '../../index.js'
import { SMALL } from '../helpers/compression.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'
import { appendOrders, contentsOf, FolderBucket } from './backups.js'
import { failsAs } from './buckets.js'

const KEY = generateKey()

/** A closed store with three segments, whose last 100 events were written without the bucket. */
async function uploaded(options: StoreOptions = {}, events = 2500) {
  const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
  const store = await bucket.open(options, folder)
  await store.meta.set('value', 'A value that only the state log has.')
  await store.upload()
  await appendOrders(store, events)
  await store.close()
  allowWarnings('BUCKET_FAILING')
  const later = await openStore(folder, { ...SMALL, ...options, bucket: false })
  await appendOrders(later, 100)
  const contents = await contentsOf(later)
  if (options.compressAfterBytes !== undefined)
    await expect.poll(() => segment(folder, 1)).toMatch(/\.zst$/)
  await later.close()
  return { bucket, folder, contents }
}

function segment(folder: string, number: number): string {
  const names = readdirSync(join(folder, 'segments')).filter((name) => /\.seg(\.zst)?$/.test(name))
  return join(folder, 'segments', names.sort()[number - 1] as string)
}

function overwrite(path: string, from: number, length: number): void {
  const bytes = readFileSync(path)
  writeFileSync(path, bytes.fill(0x55, from, from + length))
}

const filesOf = (folder: string) =>
  readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile() && entry.name !== 'LOCK')
    .map(({ parentPath, name }) => [name, readFileSync(join(parentPath, name), 'base64')])

const DAMAGE: Record<string, (folder: string) => void> = {
  'bytes of a sealed segment': (folder) => overwrite(segment(folder, 1), 9000, 5000),
  'bytes of the growing segment': (folder) => overwrite(segment(folder, 3), 9000, 5000),
  'the first pages of two segments': (folder) => {
    for (const number of [1, 3]) overwrite(segment(folder, number), 0, 20_000)
  },
  'a missing segment': (folder) => rmSync(segment(folder, 2)),
  'a truncated segment': (folder) => truncateSync(segment(folder, 2), 50_000),
  'a segment that another one has overwritten': (folder) =>
    cpSync(segment(folder, 1), segment(folder, 2)),
  'a segment whose name the growing one has taken': (folder) =>
    renameSync(segment(folder, 3), segment(folder, 2)),
  'a missing segment and the manifest': (folder) => {
    rmSync(segment(folder, 2))
    overwrite(join(folder, 'MANIFEST'), 10, 30)
  },
  'a segment and the manifest': (folder) => {
    overwrite(segment(folder, 2), 9000, 5000)
    overwrite(join(folder, 'MANIFEST'), 10, 30)
  },
  'a value in the state log': (folder) => {
    const path = segment(join(folder, 'state', '0000000001'), 1)
    overwrite(path, readFileSync(path).indexOf('A value that'), 30)
  },
}

describe('a repair with the bucket', () => {
  test.each(Object.keys(DAMAGE))(
    'loses nothing after damage to %s',
    { tags: 'slow', timeout: 120_000 },
    async (name) => {
      const { bucket, folder, contents } = await uploaded()
      DAMAGE[name]?.(folder)
      const [files, keys] = [filesOf(folder), bucket.keys()]
      const plan = await Store.repair(folder, { bucket: bucket.quiet, dryRun: true })
      expect(filesOf(folder)).toEqual(files)
      expect(plan.steps.map(({ action }) => action)).toContain('fetch')
      expect(plan.damage).not.toEqual([])
      expect(plan.lost).toEqual({ events: 0, whole: 0 })

      const report = await Store.repair(folder, { bucket: bucket.quiet })
      const kept = name.includes('state log') ? undefined : expect.stringContaining('damaged')
      expect(report).toEqual({ ...plan, dryRun: false, kept })
      expect(bucket.keys()).toEqual(keys)
      const store = await bucket.open({}, folder)
      expect(await contentsOf(store)).toEqual(contents)
      expect(await store.verify()).toMatchObject({ ok: true })
      await appendOrders(store, 1000)
      await store.upload()
      expect(await contentsOf(await bucket.restored())).toEqual(await contentsOf(store))
    },
  )

  test.each([
    ['compressed', { compressAfterBytes: 0 }, {}],
    ['protected', { integrity: { keys: KEY } }, { keys: KEY }],
  ])('restores a segment of a %s store', { tags: 'slow' }, async (_, options, keys) => {
    const { bucket, folder, contents } = await uploaded(options)
    overwrite(segment(folder, 1), 9000, 500)
    const report = await Store.repair(folder, { bucket: bucket.quiet, ...keys })
    expect(report.steps.map(({ action }) => action)).toEqual(['fetch'])
    expect(await contentsOf(await bucket.open(options, folder))).toEqual(contents)
  })

  test('restores the state log of a protected store', { tags: 'slow' }, async () => {
    const options = { integrity: { keys: KEY } }
    const { bucket, folder, contents } = await uploaded(options, 100)
    DAMAGE['a value in the state log']?.(folder)
    await Store.repair(folder, { bucket: bucket.quiet, keys: KEY })
    expect(await contentsOf(await bucket.open(options, folder))).toEqual(contents)
  })

  test('restores a segment that a retention rule has rewritten just before the store closed', {
    tags: 'slow',
  }, async () => {
    const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
    const store = await bucket.open({}, folder)
    await store.append({ entity: 'customer:1', fact: 'registered', payload: 'kept' })
    await appendOrders(store, 2500)
    await store.upload()
    await store.retention.set({ name: 'orders', match: { fact: 'placed' }, maxCount: 10 })
    await expect.poll(() => segment(folder, 1), { timeout: 20_000 }).toMatch(/\d\.\d+\.seg$/)
    await store.close()
    rmSync(segment(folder, 1))
    expect((await Store.repair(folder, { bucket: bucket.quiet })).lost.events).toBe(0)
    expect((await (await bucket.open({}, folder)).latest('customer:1'))?.payload).toBe('kept')
  })

  test('restores the only segment of a store, and reports the events that the bucket lacks', {
    tags: 'slow',
  }, async () => {
    const { bucket, folder, contents } = await uploaded({}, 100)
    rmSync(segment(folder, 1))
    const report = await Store.repair(folder, { bucket: bucket.quiet })
    expect(report).toMatchObject({ events: 100, lost: { cut: { from: 100, to: 199 } } })
    const { events } = await contentsOf(await bucket.open({}, folder))
    expect(events).toEqual(contents.events.slice(0, 100))
  })

  test('brings back nothing that a compaction without the bucket has purged', async () => {
    const { bucket, folder } = await uploaded()
    const store = await openStore(folder, { ...SMALL, bucket: false })
    await store.delete({ entity: 'order:1' })
    await store.compact()
    await store.close()
    overwrite(segment(folder, 1), 9000, 5000)
    const { steps, lost } = await Store.repair(folder, { bucket: bucket.quiet })
    expect(steps.map(({ action }) => action)).not.toContain('fetch')
    expect(lost.events).toBeGreaterThan(0)
  })

  test('refuses the backup of another store, or of a copy that went its own way', {
    tags: 'slow',
  }, async () => {
    const { bucket, folder } = await uploaded()
    const fork = temporaryFolder()
    await Store.restore(bucket.quiet, fork)
    const other = await bucket.open({}, fork)
    await other.append({ entity: 'order:1', fact: 'paid' })
    await appendOrders(other, 200)
    await other.close()
    overwrite(segment(folder, 3), 9000, 5000)
    const files = filesOf(folder)
    for (const { quiet } of [bucket, (await uploaded()).bucket])
      await failsAs('diverged', () => Store.repair(folder, { bucket: quiet }))
    expect(filesOf(folder)).toEqual(files)
  })

  test('needs the bucket only if something would be lost', async () => {
    const { bucket, folder } = await uploaded()
    bucket.takeAway()
    overwrite(segment(folder, 1), 9000, 1)
    const { steps } = await Store.repair(folder, { bucket: bucket.quiet })
    expect(steps.map(({ action }) => action)).toEqual(['correct'])
    overwrite(segment(folder, 1), 9000, 5000)
    const files = filesOf(folder)
    await failsAs('missing', () => Store.repair(folder, { bucket: bucket.quiet }))
    expect(filesOf(folder)).toEqual(files)
  })
})
