// A store outgrows its file system. With TETRALOG_STRESS=full, it grows to 20 GiB on one of 2 GiB.
// @module-tag slow
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdirSync, readFileSync, statfsSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { largePayload } from '../../benchmark/storage/events.js'
import { randomNumbers } from '../../benchmark/workload.js'
import { Store } from '../../index.js'
import { temporaryFolder } from '../helpers/stores.js'
import { hasSeaweed, startSeaweed } from './seaweed.js'

const MiB = 1 << 20
const IS_FULL = process.env.TETRALOG_STRESS === 'full'
const { disk, log, segmentMaxBytes, localBytes } = IS_FULL
  ? { disk: 2048 * MiB, log: 20_480 * MiB, segmentMaxBytes: 32 * MiB, localBytes: 256 * MiB }
  : { disk: 32 * MiB, log: 80 * MiB, segmentMaxBytes: MiB, localBytes: MiB }
const BATCH = 100

const random = randomNumbers(1)
const PAYLOADS = Array.from({ length: 1009 }, () => largePayload(random))
const payloadAt = (position: number) => ({ ...PAYLOADS[position % PAYLOADS.length], position })

const anonymousMiB = (): number =>
  Number(/RssAnon:\s+(\d+)/.exec(readFileSync('/proc/self/status', 'utf8'))?.[1]) / 1024

/** Returns undefined if this user cannot mount a file system. */
function mountDisk(): string | undefined {
  const [image, folder] = ['image', 'disk'].map((name) => join(temporaryFolder(), name)) as [
    string,
    string,
  ]
  writeFileSync(image, '')
  truncateSync(image, disk)
  mkdirSync(folder)
  spawnSync('mkfs.ext4', ['-q', '-b', '4096', '-i', '16384', '-m', '0', image])
  return spawnSync('mount', ['-o', 'loop', image, folder]).status === 0 ? folder : undefined
}

/** The entity `old` has events in more segments than the disk could hold. Returns their number. */
async function fill(store: Store): Promise<number> {
  for (let old = 0, first = 0; ; first += BATCH) {
    let stats = await store.stats()
    for (; stats.bytes - stats.coldBytes > 2 * localBytes + 4 * segmentMaxBytes; await sleep(20)) {
      stats = await store.stats()
      expect(stats.bucket?.problem).toBeUndefined()
    }
    if (stats.bytes >= log) return old
    const hasOld = stats.bytes < 2 * disk
    old += Number(hasOld)
    const events = Array.from({ length: BATCH }, (_, nth) => ({
      entity: hasOld && nth === 0 ? 'old' : `order:${Math.floor(first / 5000)}-${nth}`,
      fact: 'placed',
      payload: payloadAt(first + nth),
    }))
    await store.append(events)
  }
}

async function readAll(store: Store): Promise<number> {
  let count = 0
  for await (const batch of store.all().batches()) {
    for (const { position, payload } of batch) {
      const [found, { request }] = [payload as ReturnType<typeof payloadAt>, payloadAt(position)]
      if (position !== count++ || found.position !== position || found.request !== request)
        throw new Error(`The event at position ${position} is wrong.`)
    }
  }
  return count
}

async function outgrow(folder: string, bucket: { url: string }): Promise<void> {
  const before = anonymousMiB()
  const peak = { memoryMiB: 0, diskMiB: 0 }
  const sampling = setInterval(() => {
    const { blocks, bfree, bsize } = statfsSync(folder)
    peak.memoryMiB = Math.max(peak.memoryMiB, anonymousMiB() - before)
    peak.diskMiB = Math.max(peak.diskMiB, ((blocks - bfree) * bsize) / MiB)
  }, 100)
  using _ = { [Symbol.dispose]: () => clearInterval(sampling) }
  const timed = async <T>(step: string, work: Promise<T>): Promise<T> => {
    const [began, result] = [performance.now(), await work]
    if (IS_FULL) console.log(step, Math.round((performance.now() - began) / 1000), 's', peak)
    return result
  }
  const options = { bucket: { ...bucket, localBytes }, segmentMaxBytes }
  await using store = await Store.open(join(folder, 'store'), options)
  const old = await timed('writing', fill(store))
  const { events } = await store.stats()
  expect(await timed('reading', readAll(store))).toBe(events)
  await store.delete('old')
  expect(await timed('compacting', store.compact({ purgeBucket: true }))).toMatchObject({
    events: old,
  })
  expect(await timed('verifying', store.verify())).toMatchObject({ ok: true })
  expect([await store.all().count(), await store.latest('old')]).toEqual([events - old, undefined])
  if (IS_FULL) console.log(await store.stats())
  expect(peak.memoryMiB).toBeLessThan(1024)
}

test.skipIf(!hasSeaweed)(
  'a store outgrows its disk, is read back, purged and verified (needs weed, and root)',
  async ({ skip }) => {
    const folder = mountDisk()
    if (folder === undefined) return skip()
    try {
      const s3 = await startSeaweed()
      const bucket = { url: s3.url(), credentials: s3.credentials }
      await outgrow(folder, bucket).finally(s3.stop)
    } finally {
      execFileSync('umount', ['--lazy', folder])
    }
  },
  IS_FULL ? 3 * 3_600_000 : 600_000,
)
