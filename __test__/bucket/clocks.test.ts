// Leases and restore points under wrong clocks.
// @module-tag slow

import { readFileSync, utimesSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import threads, { type WorkerOptions } from 'node:worker_threads'
import { expect, test, vi } from 'vitest'
import { Store, type StoreOptions } from '../../index.js'
import type { Bucket } from '../../src/bucket/backends/bucket.js'
import { HistoryClock, historyTime } from '../../src/bucket/clock.js'
import { decodeIncrement, encodeIncrement, type Point } from '../../src/bucket/format.js'
import { EVENT } from '../cluster/nodes.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings, warningsOf } from '../helpers/warnings.js'
import { FolderBucket } from './backups.js'
import { moduleWith } from './buckets.js'
import { startProvider } from './provider.js'

vi.setConfig({ testTimeout: 120_000 })
allowWarnings('BUCKET_FAILING', 'CLOCK_OFF')

const DAY_MS = 86_400_000

/** Opens a store whose bucket's thread has a clock that is ahead. */
async function openWithClock(
  aheadMs: number,
  folder: string,
  options: StoreOptions,
): Promise<Store> {
  const shift = moduleWith(`const { now } = Date; Date.now = () => now() + ${aheadMs}`, 'clock.cjs')
  const { Worker } = threads
  threads.Worker = class extends Worker {
    constructor(file: string | URL, given?: WorkerOptions) {
      super(file, { ...given, execArgv: ['--require', shift] })
    }
  }
  try {
    return await openStore(folder, options)
  } finally {
    threads.Worker = Worker
  }
}

/** Starts a store once with each clock, and appends one event. Returns the true time after each run. */
async function runWith(bucket: FolderBucket, clocks: readonly number[]): Promise<Date[]> {
  const [folder, times] = [temporaryFolder(), [] as Date[]]
  for (const aheadMs of clocks) {
    const store = await openWithClock(aheadMs, folder, { bucket: bucket.quiet })
    await store.append(EVENT, { durability: 'bucket' })
    await store.compact().then(() => store.close())
    times.push(new Date())
    await setTimeout(5)
  }
  return times
}

test.each([-3_600_000, -400 * DAY_MS, 400 * DAY_MS])(
  'one start with a clock that is %i ms ahead spoils no other restore',
  async (aheadMs) => {
    const [bucket, times, positions] = [new FolderBucket(), [] as Date[], [] as number[]]
    const warnings = await warningsOf('CLOCK_OFF', async () =>
      times.push(...(await runWith(bucket, [0, aheadMs, 0, 0]))),
    )
    expect(`${warnings}`).toContain("This machine's clock")
    for (const asOf of [...times, 1, new Date(Date.now() + DAY_MS)])
      positions.push((await Store.restore(bucket.quiet, temporaryFolder(), { asOf })).position)
    expect(positions).toEqual([0, 0, 2, 3, 1, 3])
  },
)

test('a restore says if it has left out points whose time is in doubt', async () => {
  const bucket = new FolderBucket()
  const [, doubtful, , later] = await runWith(bucket, [0, -3_600_000, 0, 0])
  const restore = (asOf: Date | undefined) =>
    Store.restore(bucket.quiet, temporaryFolder(), { asOf })
  expect(await restore(doubtful)).toMatchObject({ position: 0, endedEarly: true })
  expect(await restore(later)).not.toHaveProperty('endedEarly')
})

test('a fast clock does not take a lease', async () => {
  const bucket = new FolderBucket()
  const store = await bucket.open()
  await store.upload()
  const options = { bucket: bucket.quiet, signal: AbortSignal.timeout(3000) }
  await expect(openWithClock(DAY_MS, temporaryFolder(), options)).rejects.toMatchObject({
    name: 'TimeoutError',
  })
  await store.append(EVENT, { durability: 'bucket' })
})

test("the server's clock dates the restore points, and shows that a lease has expired", async () => {
  const provider = await startProvider({ aheadMs: 600_000 })
  const { bucket } = provider
  await (await openStore(temporaryFolder(), { bucket })).append(EVENT, { durability: 'bucket' })
  expect((await Store.restore(bucket, temporaryFolder())).at.getTime()).toBeGreaterThan(
    Date.now() + 300_000,
  )
  provider.quirks.aheadMs = 800_000
  expect(
    await warningsOf('BUCKET_FAILING', () => openStore(temporaryFolder(), { bucket })),
  ).toEqual([])
})

test.each([-600_000, 600_000])(
  "a restore has nothing from after its time, although the server's clock is %i ms ahead",
  async (aheadMs) => {
    const { bucket } = await startProvider({ aheadMs })
    const store = await openStore(temporaryFolder(), { bucket, durability: 'bucket' })
    await store.append(EVENT)
    await setTimeout(5)
    const beforeDeletion = new Date()
    await setTimeout(5)
    await store.delete(EVENT.entity).then(() => store.append(EVENT))
    await store.close()
    const [folder, copy] = [temporaryFolder(), new FolderBucket()]
    const restores = [folder, copy.quiet].map((target) =>
      Store.restore(bucket, target, { asOf: beforeDeletion }),
    )
    // By a fast server's clock, the backup did not exist yet.
    for (const outcome of await Promise.allSettled(restores))
      expect(outcome).toMatchObject(
        aheadMs < 0 ? { value: { position: 0 } } : { reason: { code: 'ERR_INVALID_ARGUMENT' } },
      )
    if (aheadMs < 0)
      expect(await (await openStore(folder, { readOnly: true })).all().count()).toBe(1)
  },
)

test("a restore goes by the events' times if the uploader's clock was behind them", async () => {
  const bucket = new FolderBucket()
  const store = await openWithClock(-3_600_000, temporaryFolder(), { bucket: bucket.quiet })
  await store.append(EVENT, { durability: 'bucket' })
  await setTimeout(5)
  const asOf = new Date()
  await setTimeout(5)
  await store.append(EVENT).then(() => store.close())
  const restored = async (target: string | { url: string }) =>
    (await Store.restore(bucket.quiet, target, { asOf })).position
  expect(await restored(new FolderBucket().quiet)).toBe(0)
  // Earlier releases did not record those times in the bucket.
  for (const key of bucket.keys('increments/')) {
    const path = join(bucket.path, key)
    const { point, ...increment } = decodeIncrement(readFileSync(path), key)
    const { latest: _, ...earlier } = point as Point
    writeFileSync(path, encodeIncrement({ ...increment, point: earlier }))
  }
  expect(await restored(temporaryFolder())).toBe(0)
})

test("a folder's own clock shows that a lease has expired", async () => {
  const bucket = new FolderBucket()
  const lost = await bucket.open()
  await lost.append(EVENT, { durability: 'bucket' })
  const copy = new FolderBucket(
    Object.fromEntries(bucket.keys().map((key) => [key, readFileSync(join(bucket.path, key))])),
  )
  const renewedAt = new Date(Date.now() - 100_000)
  utimesSync(join(copy.path, copy.keys('leases/').at(-1) as string), renewedAt, renewedAt)
  const opening = async () => expect(await (await copy.open()).head()).toBe(0)
  expect(await warningsOf('BUCKET_FAILING', opening)).toEqual([])
})

test.each([
  ['a suspension', DAY_MS / 3, DAY_MS / 3, DAY_MS / 3],
  ['a wall clock that jumps ahead', 400 * DAY_MS, 400 * DAY_MS, DAY_MS],
  ['a wall clock that jumps back', -DAY_MS, 0, 0],
])('after %s, a restore point gets the later time', (_, jumpMs, laterMs, olderMs) => {
  const server = { clockOffset: Date.now() - performance.now(), wallClockOffset: 0 }
  const clock = new HistoryClock({ server } as Bucket, undefined, 7 * DAY_MS, () => {})
  const before = clock.next()
  // This moves the estimate as a jump of the wall clock would.
  server.wallClockOffset = jumpMs
  const after = clock.next()
  expect((after.at - before.at) / DAY_MS).toBeCloseTo(laterMs / DAY_MS)
  expect((historyTime(after) - historyTime(before)) / DAY_MS).toBeCloseTo(olderMs / DAY_MS)
})
