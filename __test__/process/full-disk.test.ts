// A store frees space on a file system that is really full.
import { existsSync, linkSync, statfsSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test, vi } from 'vitest'
import { Store } from '../../index.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { run } from '../helpers/child.js'
import { tetralog } from '../helpers/command.js'
import { canMount, fillDisk, smallDisk } from '../helpers/small-disk.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'

const MiB = 1 << 20
const FULL = { code: 'ERR_DISK_FULL', written: false }
const OLD = { entity: { prefix: 'old:' } }

/** About 100 kB, of which a tenth stays, so that every segment has to be rewritten. */
const batch = Array.from({ length: 100 }, (_, nth) => ({
  entity: nth % 10 === 0 ? `kept:${nth}` : `old:${nth}`,
  fact: 'measured',
  payload: 'x'.repeat(1000),
}))

async function appendBatches(store: Store, count: number): Promise<void> {
  for (let nth = 0; nth < count; nth++) await store.append(batch)
}

/** Returns the number of batches that fitted. */
async function appendUntilFull(store: Store): Promise<number> {
  for (let count = 0; ; count++) {
    const error = await store.append(batch).then(
      () => undefined,
      (error: unknown) => error,
    )
    if (error === undefined) continue
    expect(error).toMatchObject(FULL)
    return count
  }
}

/**
 * Files that are freed in the background may make room after an append was refused. The list is then empty, and the
 * next append must succeed. Returns the number of further batches that fitted.
 */
async function expectFullListed(store: Store): Promise<number> {
  for (let count = 0; ; count += 1 + (await appendUntilFull(store))) {
    const problems = await store.problems()
    if (problems.length > 0) {
      expect(problems).toMatchObject([{ code: 'WRITER_FAILING' }])
      return count
    }
    await store.append(batch)
  }
}

async function expectRecovered(store: Store, batches: number): Promise<void> {
  expect(await store.query(OLD).count()).toBe(0)
  expect(await store.query({ entity: { prefix: 'kept:' } }).count()).toBe(10 * batches)
  // The old files are freed in the background.
  for (let nth = 0; nth < 10; nth++) await vi.waitFor(() => store.append(batch), 10_000)
  expect(await store.verify()).toMatchObject({ ok: true })
}

describe.runIf(canMount)('on a full disk', () => {
  async function fullStore(options = {}) {
    const disk = await smallDisk(32)
    const path = join(disk, 'data')
    const store = await openStore(path, options)
    const batches = await appendUntilFull(store)
    fillDisk(disk)
    expect(statfsSync(disk).bavail).toBe(0)
    return { disk, path, store, batches }
  }

  test.each([{}, { segmentMaxBytes: MiB, durability: 'none' }, { shared: true }])(
    'a deletion and a compaction make room, again and again (%j)',
    { tags: 'slow' },
    async (options) => {
      let { store, batches } = await fullStore(options)
      for (const _ of [1, 2]) {
        batches += await expectFullListed(store)
        await store.delete(OLD)
        expect((await store.compact()).events).toBeGreaterThan(0)
        await expectRecovered(store, batches)
        expect(await store.problems()).toEqual([])
        batches += 10 + (await appendUntilFull(store))
      }
    },
  )

  test('a new retention rule makes room by itself', { tags: 'slow' }, async () => {
    const { store, batches } = await fullStore()
    await store.retention.set({ name: 'old', match: OLD, maxAgeMs: 1 })
    await vi.waitFor(async () => expect((await store.stats()).bytes).toBeLessThan(4 * MiB), 20_000)
    await vi.waitFor(async () => expect(await store.problems()).toEqual([]), 20_000)
    await store.retention.delete('old')
    await expectRecovered(store, batches)
  })

  test('appends and values cannot use up what a deletion needs', { tags: 'slow' }, async () => {
    const { disk, store, batches } = await fullStore({ segmentMaxBytes: MiB })
    const value = 'x'.repeat(20_000)
    const setAll = async () => {
      for (let nth = 0; nth < 1000; nth++) await store.meta.set(`value ${nth}`, value)
    }
    await expect(setAll()).rejects.toMatchObject({ code: FULL.code })
    for (let nth = 1; nth < 10; nth++) {
      fillDisk(disk)
      await store.delete(`old:${nth}`)
      await expect(store.append(batch)).rejects.toMatchObject(FULL)
    }
    await store.delete(OLD)
    await store.compact()
    await expectRecovered(store, batches)
  })

  test('removing the consumer that holds a rule back makes room, after a restart', {
    tags: 'slow',
  }, async () => {
    const disk = await smallDisk(16)
    const path = join(disk, 'data')
    const first = await openStore(path)
    await first.consumers.create('mailer', OLD, { from: 'start' })
    await first.retention.set({ name: 'old', match: OLD, maxAgeMs: 1 })
    const batches = await appendUntilFull(first)
    await first.close()
    fillDisk(disk)
    const store = await openStore(path)
    expect(await store.query(OLD).count()).toBe(90 * batches)
    await store.consumers.delete('mailer')
    await vi.waitFor(async () => expect(await store.query(OLD).count()).toBe(0), 20_000)
    await store.retention.delete('old')
    await store.compact()
    await expectRecovered(store, batches)
  })

  test('a program with a new rename starts, and its server follows it', {
    tags: 'slow',
  }, async () => {
    const disk = await smallDisk(16)
    const path = join(disk, 'data')
    const first = await openStore(path)
    await first.append({ entity: 'user:1', fact: 'registered', payload: { mail: 'x' } })
    await appendUntilFull(first)
    await first.close()
    fillDisk(disk)
    const store = await openStore(path, { formerly: { registered: { email: 'mail' } } })
    const { url } = await store.serve({ port: 0, anonymous: true })
    const response = await fetch(`${url}/events/count?payload={"email":"x"}`)
    expect(await response.json()).toMatchObject({ count: 1 })
    await store.delete(OLD)
    await store.compact()
    await using client = await Store.connect(url)
    const match = { payload: { email: 'x' } }
    await vi.waitFor(async () => expect(await client.query(match).count()).toBe(1), 20_000)
  })

  test('a node makes room', { tags: 'slow' }, async () => {
    const { store, batches } = await fullStore({ journal: new MemoryJournal().way() })
    await store.delete(OLD)
    await store.compact()
    await expectRecovered(store, batches)
  })

  test('the commands make room in the store of a killed service', { tags: 'slow' }, async () => {
    const disk = await smallDisk(32)
    const path = join(disk, 'data')
    const { stdout } = await run(
      `const store = await Store.open(process.argv[1])
      let count = 0
      while (await store.append(${JSON.stringify(batch.map((one) => ({ ...one, payload: 0 })))}
        .map((one) => ({ ...one, payload: 'x'.repeat(1000) }))).catch(() => false)) count++
      console.log(String(count))
      process.kill(process.pid, 'SIGKILL')`,
      [path],
    )
    for (const words of [
      ['delete', path, '--entity', 'old:*', '--yes'],
      ['compact', path],
    ]) {
      fillDisk(disk)
      expect(await tetralog(words)).toMatchObject({ code: 0 })
    }
    await expectRecovered(await openStore(path), Number(stdout))
  })

  test('small events, whose indexes are large, leave room to compact', {
    tags: 'slow',
  }, async () => {
    const disk = await smallDisk(64)
    const store = await openStore(join(disk, 'data'))
    let count = 0
    const next = () => ({ entity: count++ % 2 ? `old:${count % 100}` : `kept:${count}`, fact: 'f' })
    const append = () => store.append(Array.from({ length: 2000 }, next))
    while (await append().catch(() => false));
    fillDisk(disk)
    const { events } = await store.delete(OLD)
    expect(await store.compact()).toMatchObject({ events })
    await vi.waitFor(append, 10_000)
  })

  test('a store with a bucket makes room', { tags: 'slow' }, async () => {
    allowWarnings('BUCKET_FAILING')
    const { store, batches } = await fullStore({ bucket: { url: `file:${temporaryFolder()}` } })
    await store.delete(OLD)
    await store.compact()
    await expectRecovered(store, batches)
  })

  test('a store that is too small for a reserve uses its preallocated space', async () => {
    const disk = await smallDisk(4)
    const store = await openStore(join(disk, 'data'))
    await appendBatches(store, 2)
    fillDisk(disk)
    await store.delete(OLD)
    expect(await store.compact()).toMatchObject({ events: 180 })
  })
})

describe.runIf(canMount)('the reserve', () => {
  async function closedAfter(path: string, batches: number): Promise<string> {
    const store = await openStore(path)
    await appendBatches(store, batches)
    await store.close()
    return join(path, 'RESERVE')
  }

  test('does not exist in a small store, and follows the size of a closed one', async () => {
    const path = await smallDisk(64)
    expect(existsSync(await closedAfter(path, 8))).toBe(false)
    const { size } = statSync(await closedAfter(path, 8))
    expect(size).toBeGreaterThan(2 * MiB)
    expect(size).toBeLessThanOrEqual(2.5 * MiB)
  })

  test('is removed on closing if the disk has ample room', async () => {
    const path = await smallDisk(2048)
    const store = await openStore(path)
    await appendBatches(store, 16)
    expect(statSync(join(path, 'RESERVE')).size).toBe(13 * MiB)
    await store.close()
    expect(existsSync(join(path, 'RESERVE'))).toBe(false)
  })

  test('is not shared with a copy that has hard links', async () => {
    const disk = await smallDisk(64)
    const path = join(disk, 'data')
    const [reserve, other] = [await closedAfter(path, 16), join(disk, 'RESERVE')]
    linkSync(reserve, other)
    await closedAfter(path, 1)
    expect(statSync(reserve).ino).not.toBe(statSync(other).ino)
  })
})
