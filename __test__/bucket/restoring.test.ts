// Store.restore(), and an empty directory that restores itself.
import { once } from 'node:events'
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import { type OpenProgress, Store } from '../../index.js'
import { encodeManifest } from '../../src/bucket/format.js'
import { rejected } from '../helpers/refusals.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { warningsOf } from '../helpers/warnings.js'
import { appendOrders, contentsOf, FolderBucket } from './backups.js'
import { failsAs } from './buckets.js'

/** Three sessions, each with two uploads of 600 events and a value. */
async function history() {
  const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
  const points: { at: Date; position: number; contents: Awaited<ReturnType<typeof contentsOf>> }[] =
    []
  for (const _ of [1, 2, 3]) {
    const store = await bucket.open({}, folder)
    await store.upload()
    for (const _ of [1, 2]) {
      await setTimeout(2)
      await appendOrders(store, 600)
      await store.meta.set('value', points.length)
      await store.upload()
      points.push({
        at: new Date(),
        position: await store.head(),
        contents: await contentsOf(store),
      })
    }
    await store.close()
  }
  const at = (nth: number) => points.at(nth) as (typeof points)[number]
  return { bucket, points, at }
}

describe('Store.restore()', () => {
  test('goes back to a time or a position', async () => {
    const { bucket, points } = await history()
    for (const { at, position, contents } of points) {
      for (const asOf of [at, position, Math.min(position + 599, 3599)])
        expect(await contentsOf(await bucket.restored({ asOf }))).toEqual(contents)
    }
    const early = await rejected(
      () => bucket.restored({ asOf: new Date(0) }),
      'ERR_INVALID_ARGUMENT',
    )
    for (const asOf of [3600, Math.floor(Date.now() / 1000), Date.now()])
      await rejected(() => bucket.restored({ asOf }), 'ERR_INVALID_ARGUMENT')
    expect(early.message).toMatch(/before the oldest restore point .*Z, before the first event/)
    await expect(bucket.restored({ asOf: 3600 })).rejects.toThrow(
      'If you meant a time, pass a Date',
    )
  }, 120_000)

  test('reports its progress, changes nothing in the bucket, and makes a store that goes on', {
    tags: 'slow',
  }, async () => {
    const { bucket, at } = await history()
    const [keys, folder, reports] = [bucket.keys(), temporaryFolder(), [] as OpenProgress[]]
    const point = await Store.restore(bucket.quiet, folder, {
      onProgress: (one) => reports.push(one),
    })
    expect(point).toEqual({ position: at(-1).position, at: expect.any(Date) })
    expect(reports.map(({ share }) => share)).toEqual(reports.map(({ share }) => share).sort())
    expect(reports.at(-1)).toMatchObject({ events: 3600, share: 1 })
    expect(bucket.keys()).toEqual(keys)
    const copy = await openStore(folder)
    await copy.append({ entity: 'order:1', fact: 'paid' })
    await copy.meta.set('value', 'new')
    expect(await copy.verify()).toMatchObject({ ok: true })
  })

  test('leaves nothing behind if it is aborted, and refuses an occupied target or an empty prefix', {
    tags: 'slow',
  }, async () => {
    const { bucket } = await history()
    const [stop, target] = [new AbortController(), join(temporaryFolder(), 'copy')]
    const options = { signal: stop.signal, onProgress: () => stop.abort('enough') }
    await expect(Store.restore(bucket.quiet, target, options)).rejects.toBe('enough')
    await failsAs('missing', () => Store.restore(new FolderBucket().quiet, target))
    expect(existsSync(target)).toBe(false)
    await Store.restore(bucket.quiet, target)
    await rejected(() => Store.restore(bucket.quiet, target), 'ERR_INVALID_ARGUMENT')
    await rejected(() => Store.restore(bucket.quiet, 's3://acme/copy'), 'ERR_INVALID_ARGUMENT')
  })

  test('names the last point before a missing increment, which it can restore', {
    tags: 'slow',
  }, async () => {
    const bucket = new FolderBucket()
    const store = await bucket.open()
    for (const count of [0, 1, 1, 1]) {
      await appendOrders(store, count)
      await store.upload()
    }
    rmSync(join(bucket.path, bucket.keys('increments/')[1] as string))
    const { message } = await failsAs('missing', () => bucket.restored())
    const [, time] = /before it is (\S+), at position 0/.exec(message) as string[]
    expect(await (await bucket.restored({ asOf: new Date(time as string) })).head()).toBe(0)
  })

  test('notices a changed byte in any object, or restores the same store', {
    tags: 'slow',
    timeout: 120_000,
  }, async () => {
    const bucket = new FolderBucket()
    const store = await bucket.open()
    for (const value of [1, 2]) {
      await appendOrders(store, 3)
      await store.meta.set('value', value)
      await store.upload()
    }
    const expected = await contentsOf(store)
    for (const key of bucket.keys().filter((one) => !one.startsWith('leases/'))) {
      const [path, bytes] = [join(bucket.path, key), readFileSync(join(bucket.path, key))]
      for (const at of [5, bytes.length >> 1, bytes.length - 40]) {
        writeFileSync(path, bytes.with(at, (bytes[at] as number) ^ 4))
        const outcome = await bucket.restored().then(contentsOf, (error) => error)
        if (outcome instanceof Error)
          expect(outcome, key).toMatchObject({ code: 'ERR_BUCKET', reason: 'missing' })
        else expect(outcome, key).toEqual(expected)
      }
      writeFileSync(path, bytes)
    }
  })

  test('says how to get around a damaged manifest', { tags: 'slow' }, async () => {
    const { bucket, points } = await history()
    const path = join(bucket.path, bucket.keys('manifests/').at(-1) as string)
    writeFileSync(path, 'damaged')
    const { message } = await failsAs('missing', () => bucket.restored({ asOf: 700 }))
    expect(message).toContain('move it out of the prefix')
    rmSync(path)
    await failsAs('missing', () => bucket.restored())
    expect(await contentsOf(await bucket.restored({ asOf: new Date() }))).toEqual(
      points[3]?.contents,
    )
  })

  test('writes no file outside its target', { tags: 'slow' }, async () => {
    const bucket = new FolderBucket()
    await (await bucket.open()).close()
    const path = join(bucket.path, bucket.keys('manifests/')[0] as string)
    const { point, next, files } = JSON.parse(readFileSync(path, 'utf8'))
    files[0].name = `../../${files[0].name}`
    writeFileSync(path, encodeManifest({ point, next, files }))
    const parent = temporaryFolder()
    await failsAs('missing', () => Store.restore(bucket.quiet, join(parent, 'copy')))
    expect(readdirSync(parent)).toEqual([])
  })

  test('copies a restore point to an empty prefix, from which a new store starts', {
    tags: 'slow',
  }, async () => {
    const { bucket, at } = await history()
    const target = new FolderBucket()
    const point = await Store.restore(bucket.quiet, target.quiet, { asOf: at(2).position })
    expect(point.position).toBe(at(2).position)
    await rejected(() => Store.restore(bucket.quiet, target.quiet), 'ERR_INVALID_ARGUMENT')
    const store = await target.open({ create: false })
    expect(await contentsOf(store)).toEqual(at(2).contents)
    await appendOrders(store, 1)
    await store.upload()
    expect(await contentsOf(await target.restored())).toEqual(await contentsOf(store))
  })
})

describe('an empty directory', () => {
  test('is restored when it is opened, also by several processes at once, and continues the history', {
    tags: 'slow',
  }, async () => {
    const { bucket, at } = await history()
    const folder = temporaryFolder()
    writeFileSync(join(folder, '.gitkeep'), '')
    const open = () => bucket.open({ shared: true, create: false }, folder)
    const [store, other] = await Promise.all([open(), open(), open()])
    expect(await contentsOf(other)).toEqual(at(-1).contents)
    await appendOrders(store, 1)
    await store.upload()
    expect(await contentsOf(await bucket.restored())).toEqual(await contentsOf(store))
    expect(await contentsOf(await bucket.restored({ asOf: at(0).at }))).toEqual(at(0).contents)
  })

  test('waits for the lease of a store that has not closed', { tags: 'slow' }, async () => {
    const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
    const first = await bucket.open()
    await appendOrders(first, 1)
    const stop = new AbortController()
    const messages = await warningsOf('BUCKET_FAILING', async () => {
      const warned = () => once(process, 'warning')
      void warned().then(() => stop.abort('enough'))
      await expect(bucket.open({ signal: stop.signal }, folder)).rejects.toBe('enough')
      const opening = bucket.open({}, folder)
      await warned()
      await first.close()
      expect(await (await opening).head()).toBe(0)
    })
    expect(messages[0]).toMatch(/waits up to 90 seconds/)
  })

  test('becomes one new store if several processes open it with an empty prefix', {
    tags: 'slow',
  }, async () => {
    const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
    const stores = await Promise.all([1, 2, 3, 4].map(() => bucket.open({ shared: true }, folder)))
    expect(new Set(stores.map(({ id }) => id)).size).toBe(1)
  })

  test('does not take a backup without manifests for an empty prefix', {
    tags: 'slow',
  }, async () => {
    const { bucket } = await history()
    rmSync(join(bucket.path, 'manifests'), { recursive: true })
    await failsAs('missing', () => bucket.open())
  })

  test('becomes a new store only if it may', { tags: 'slow' }, async () => {
    const bucket = new FolderBucket()
    await rejected(() => bucket.open({ create: false }), 'ERR_FORMAT')
    expect(await (await bucket.open()).head()).toBe(-1)
  })
})
