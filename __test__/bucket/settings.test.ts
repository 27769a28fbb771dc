// Processes of one store that disagree about its bucket, or leave out one of its settings.
import { readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { describe, expect, test, vi } from 'vitest'
import { type BucketOptions, Store, type StoreOptions } from '../../index.js'
import { storeOptions } from '../../src/open/options.js'
import { openForCommand } from '../../src/open/path.js'
import { storeOf } from '../../src/store.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { EVENT, nodeOf } from '../cluster/nodes.js'
import { tetralog } from '../helpers/command.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'
import { eventually } from '../server/servers.js'
import { FolderBucket } from './backups.js'

vi.setConfig({ testTimeout: 120_000 })

const DAY = 86_400_000

const recordedIn = (bucket: FolderBucket) =>
  JSON.parse(readFileSync(join(bucket.path, bucket.keys('manifests/').at(-1) as string), 'utf8'))
    .settings

/** Opens a store, writes, compacts and closes it. */
async function run(
  bucket: FolderBucket,
  folder: string,
  given: Partial<BucketOptions> = {},
  options: StoreOptions = {},
): Promise<void> {
  await using store = await Store.open(folder, {
    ...options,
    bucket: { ...bucket.quiet, ...given },
  })
  await store.append(EVENT).then(() => store.compact())
}

describe('historyMs', { tags: 'slow' }, () => {
  test('is inherited by the directory, a replacement, a copy and another prefix', async () => {
    const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
    await run(bucket, folder)
    expect(recordedIn(bucket).historyMs).toBe(7 * DAY)
    await run(bucket, folder, { historyMs: 90 * DAY })
    await run(bucket, folder)
    rmSync(join(folder, 'BUCKET'))
    await run(bucket, folder)
    const [replacement, copy, moved] = [temporaryFolder(), new FolderBucket(), new FolderBucket()]
    await run(bucket, replacement)
    await Store.restore(bucket.quiet, copy.quiet)
    await run(copy, temporaryFolder())
    await run(moved, replacement, moved.after(bucket))
    for (const one of [bucket, copy, moved]) expect(recordedIn(one).historyMs).toBe(90 * DAY)
  })

  test.each(['a program', 'a command'])('that is shortened stays so for %s', async (who) => {
    const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
    await run(bucket, folder, { historyMs: 90 * DAY })
    await run(bucket, folder, { historyMs: 1 })
    const before = bucket.keys('manifests/')[0]
    await setTimeout(5)
    if (who === 'a program') await run(bucket, folder)
    else expect((await tetralog(['compact', folder, '--bucket', bucket.url])).code).toBe(0)
    expect(bucket.keys('manifests/')).not.toContain(before)
    expect(recordedIn(bucket).historyMs).toBe(1)
  })

  test('that was given while the bucket was away is kept', async () => {
    allowWarnings('BUCKET_FAILING')
    const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
    await run(bucket, folder, { historyMs: DAY })
    const bringBack = bucket.takeAway()
    await (await bucket.open({ bucket: { ...bucket.quiet, historyMs: 90 * DAY } }, folder)).close()
    bringBack()
    await run(bucket, folder)
    expect(recordedIn(bucket).historyMs).toBe(90 * DAY)
  })
})

describe("the recorded durability 'bucket'", () => {
  const SMALL = { durability: 'bucket', segmentMaxBytes: 1 << 20 } as const
  const protect = (bucket: FolderBucket, folder: string) =>
    run(bucket, folder, { localBytes: 1e9 }, SMALL)
  /** Appends an event, and returns whether the bucket had it when the call resolved. */
  async function waitsFor(bucket: FolderBucket, store: Store): Promise<boolean> {
    await store.upload()
    const { position } = await store.append(EVENT)
    return (await Store.restore(bucket.quiet, temporaryFolder())).position === position
  }

  test.each(['in place', 'in a shared directory', 'on a new machine', 'without the file BUCKET'])(
    'applies to a process that leaves it out, %s',
    async (where) => {
      const [bucket, first] = [new FolderBucket(), temporaryFolder()]
      await protect(bucket, first)
      if (where.includes('BUCKET')) rmSync(join(first, 'BUCKET'))
      const folder = where.includes('machine') ? temporaryFolder() : first
      const store = await openStore(folder, {
        bucket: bucket.quiet,
        shared: where.includes('shared'),
      })
      expect(await waitsFor(bucket, store)).toBe(true)
      expect(recordedIn(bucket)).toEqual({
        historyMs: 7 * DAY,
        isDefaultDurability: true,
        segmentMaxBytes: 1 << 20,
      })
    },
  )

  test('applies while the bucket is away, as does the size of segments', async () => {
    allowWarnings('BUCKET_FAILING')
    const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
    await protect(bucket, folder)
    bucket.takeAway()
    const store = await openStore(folder, { bucket: bucket.quiet })
    for (const _ of [1, 2, 3])
      await expect(store.append({ ...EVENT, payload: 'x'.repeat(600_000) })).rejects.toMatchObject({
        code: 'ERR_BUCKET',
        written: true,
      })
    expect((await store.stats()).segments).toBeGreaterThan(1)
  })

  test('stays off once a process has named another', { tags: 'slow' }, async () => {
    const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
    await protect(bucket, folder)
    await run(bucket, folder, {}, { durability: 'sync' })
    expect(await waitsFor(bucket, await openStore(folder, { bucket: bucket.quiet }))).toBe(false)
  })

  test('does not apply to a store that becomes a node', { tags: 'slow' }, async () => {
    const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
    await protect(bucket, folder)
    const { store } = await nodeOf(new MemoryJournal(), { folder, bucket: bucket.quiet })
    expect(await waitsFor(bucket, store)).toBe(false)
  })

  test('applies as soon as a sharing process opens with it', { tags: 'slow' }, async () => {
    const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
    const first = await openStore(folder, { shared: true, bucket: bucket.quiet })
    const given = { ...bucket.quiet, historyMs: 90 * DAY }
    const service = await bucket.open({ shared: true, bucket: given, durability: 'bucket' }, folder)
    expect(await waitsFor(bucket, first)).toBe(true)
    await service.close()
    expect(await waitsFor(bucket, first)).toBe(true)
    expect(recordedIn(bucket)).toMatchObject({ historyMs: 90 * DAY })
  })
})

describe('a writer with bucket: false', { tags: 'slow' }, () => {
  const command = async (folder: string) =>
    storeOf(await openForCommand(folder, storeOptions({ create: false, bucket: false })))

  test.each([
    ['a shared store', (folder: string) => openStore(folder, { shared: true, bucket: false })],
    ['a command', command],
  ])('that is %s gives up its role, and each append is stored once', async (_, open) => {
    allowWarnings('BUCKET_FAILING')
    const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
    await run(bucket, folder)
    await using other = await open(folder)
    let [count, isOver] = [0, false]
    const lanes = [1, 2, 3].map(async () => {
      while (!isOver) await other.append({ ...EVENT, payload: count++ })
    })
    for (const _ of [1, 2]) {
      const service = await bucket.open({ shared: true }, folder)
      expect((await service.stats()).bucket).toMatchObject({ url: bucket.url, problem: undefined })
      await service.upload().then(() => service.close())
      await eventually(async () => expect((await other.stats()).bucket).toBeUndefined())
    }
    const service = await bucket.open({ shared: true }, folder)
    isOver = true
    await Promise.all(lanes).then(() => service.upload())
    const events = await (await bucket.restored()).all({ after: 0 }).toArray()
    expect(events.map(({ payload }) => payload as number).sort((a, b) => a - b)).toEqual(
      Array.from({ length: count }, (_, nth) => nth),
    )
    await other.close()
  })

  test('does not keep it after a failover', async () => {
    allowWarnings('BUCKET_FAILING')
    const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
    const first = await bucket.open({ shared: true }, folder)
    const other = await openStore(folder, { shared: true, bucket: false })
    const second = await bucket.open({ shared: true }, folder)
    await first.close()
    await other.append(EVENT)
    await second.upload()
    expect(await (await bucket.restored()).head()).toBe(0)
  })

  test('shows in the statistics, if it cannot give up its role', async () => {
    const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
    await (await openStore(folder)).close()
    await using writer = await command(folder)
    const service = await bucket.open({ shared: true }, folder)
    expect((await service.stats()).bucket?.problem?.reason).toBe('unconfigured')
    expect(await service.problems()).toMatchObject([{ code: 'BUCKET_FAILING' }])
    await writer.close()
    await service.upload()
    expect((await service.stats()).bucket?.problem).toBeUndefined()
  })
})
