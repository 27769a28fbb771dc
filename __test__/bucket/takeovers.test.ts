// Three writers compete for one prefix, over a network that delays, loses and repeats their requests.
import { setTimeout } from 'node:timers/promises'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { randomNumbers } from '../../benchmark/workload.js'
import { Store } from '../../index.js'
import type { Bucket } from '../../src/bucket/backends/bucket.js'
import { Download } from '../../src/bucket/download.js'
import { BucketHistory } from '../../src/bucket/history.js'
import { leaseAfter, leaseKey, leaseOf, randomId } from '../../src/bucket/keys.js'
import { HeldLease } from '../../src/bucket/lease.js'
import { transfer } from '../../src/bucket/plan.js'
import { TIMES, type Times } from '../../src/bucket/times.js'
import { Uploader } from '../../src/bucket/uploader.js'
import { bucketError } from '../../src/core/errors/errors.js'
import { SMALL } from '../helpers/compression.js'
import { SCALE, SEED } from '../helpers/seeded.js'
import { embeddedContextOf, temporaryFolder } from '../helpers/stores.js'

/** Leases expire long before they are renewed, so writers take them from each other all the time. */
const HASTY: Times = {
  renewMs: 400,
  leaseMs: 5,
  pollMs: 2,
  retryMs: 20,
  sealedMs: 20,
  manifestMs: 40,
  collectMs: 40,
}

/** Returns a client of the objects. `deliver` decides when, and how often, a request takes effect. */
function clientOf(
  objects: Map<string, Buffer>,
  deliver: <T>(request: () => T) => Promise<T> = async (request) => request(),
): Bucket {
  const list = (prefix: string) =>
    deliver(() => [...objects.keys()].filter((key) => key.startsWith(prefix)).sort())
  return {
    label: 'memory',
    put: (key, body) => deliver(() => void objects.set(key, Buffer.from(body))),
    get: (key) => deliver(() => objects.get(key)),
    list,
    scan: async (prefix, visit) => void (await visit(await list(prefix))),
    ageOf: async () => undefined,
    delete: (key) => deliver(() => void objects.delete(key)),
    close() {},
  }
}

/** Restores from the objects as they are at the call. */
async function restored(objects: ReadonlyMap<string, Buffer>, position?: number): Promise<Store> {
  const [history, folder] = [
    new BucketHistory(clientOf(new Map(objects)), undefined),
    temporaryFolder(),
  ]
  const asOf = position === undefined ? undefined : { position }
  await transfer(
    history,
    asOf,
    () => {},
    (plan) => new Download(folder).restore(plan),
  )
  return Store.open(folder, SMALL)
}

function uploaderOf(
  store: Store,
  bucket: Bucket,
  directory: string,
  times: Times,
  historyMs = 100,
  onProblem: (message: string) => void = () => {},
): Uploader {
  const settings = {
    store: store.id,
    holder: { directory, boot: '', lock: directory, host: 'here' },
    recorded: undefined,
    firstMark: undefined,
    isRestored: true,
    isCommand: false,
    origin: undefined,
    isNode: false,
  }
  const uploader = new Uploader(
    bucket,
    embeddedContextOf(store).addon,
    {
      ...settings,
      intervalMs: 5,
      given: { historyMs },
      recordedSettings: {},
      localBytes: undefined,
      times,
    },
    {
      report() {},
      onWait() {},
      onOtherWriter() {},
      setProblem: (_, problem) => problem && onProblem(problem.message),
      beforeSending: async () => {},
      beforePinning: async () => () => {},
    },
  )
  uploader.started.catch(() => {})
  return uploader
}

const idsOf = async (store: Store): Promise<string[]> =>
  (await store.all().toArray()).filter(({ fact }) => fact === 'kept').map(({ id }) => id)

/** Returns what went wrong, and the number of the lives that had a confirmed upload. */
async function compete(
  seed: number,
  lives: number,
): Promise<{ faults: string[]; confirmed: number }> {
  const below = randomNumbers(seed)
  const objects = new Map<string, Buffer>()
  const [promised, faults] = [new Set<string>(), [] as string[]]
  let [left, confirmed] = [lives, 0]

  const first = await Store.open(temporaryFolder(), SMALL)
  await uploaderOf(first, clientOf(objects), 'first', HASTY).close()
  await first.close()

  /** The bucket must restore at any moment, with all that an upload has promised. */
  async function checkedCopy(): Promise<Store | undefined> {
    const expected = [...promised]
    const store = await restored(objects).catch((error) => void faults.push(String(error)))
    if (store === undefined) return undefined
    const ids = new Set(await idsOf(store))
    if (!(await store.verify()).ok) faults.push('a restored store is damaged')
    if (!expected.every((id) => ids.has(id))) faults.push('an uploaded event is lost')
    return store
  }

  async function live(store: Store, name: string): Promise<void> {
    let isKilled = false
    const bucket = clientOf(objects, async (request) => {
      const [fate, lost] = [below(60), bucketError('unreachable', 'Lost.')]
      if (isKilled || fate === 0) throw lost
      if (fate <= 2) void setTimeout(below(200)).then(request)
      if (fate === 1) throw lost
      if (fate < 20) await setTimeout(fate === 3 ? below(150) : 1)
      const answer = request()
      if (fate === 4) await setTimeout(below(150))
      if (fate === 5) throw lost
      return answer
    })
    const uploader = uploaderOf(store, bucket, name, HASTY)
    let [purges, hasUploaded] = [0, false]
    const step = async (kind: number): Promise<void> => {
      await store.append({
        entity: name,
        fact: 'kept',
        payload: 'x'.repeat(kind === 0 ? 600_000 : 9),
      })
      if (kind === 1) await store.meta.set('value', name)
      if (kind === 2) {
        await store.append({ entity: 'gone', fact: 'f' })
        await store.delete('gone')
        await store.compact()
        await uploader.purge({ number: ++purges, endsHistory: 'always', mark: undefined })
      }
      const ids = await idsOf(store)
      await uploader.upload()
      for (const id of ids) promised.add(id)
      hasUploaded = true
    }
    for (let steps = 3 + below(8); steps > 0; steps--) {
      await step(below(6)).catch((error) => {
        if (error.code !== 'ERR_BUCKET') faults.push(String(error))
      })
    }
    isKilled = below(2) === 0
    await uploader.close()
    confirmed += Number(hasUploaded)
  }

  const machine = async (): Promise<void> => {
    while (left-- > 0 && faults.length === 0) {
      await using store = await checkedCopy()
      if (store !== undefined) await live(store, `life ${left}`)
      await setTimeout(below(100))
    }
  }
  await Promise.all([machine(), machine(), machine()])
  await setTimeout(200)
  await using last = await checkedCopy()
  const history = new BucketHistory(clientOf(objects), undefined)
  const all = last === undefined ? [] : await idsOf(last)
  for await (const { point } of history.ancestry((await history.newest()) as never)) {
    await using earlier = await restored(objects, point.log.events - 1)
    const ids = await idsOf(earlier)
    if (ids.join() !== all.slice(0, ids.length).join())
      faults.push('a restore point is of another history')
  }
  return { faults, confirmed }
}

test('every confirmed upload survives takeovers, kills and compactions', {
  tags: 'slow',
  timeout: 240_000 * SCALE,
}, async () => {
  const { faults, confirmed } = await compete(SEED, 60 * SCALE)
  expect(faults).toEqual([])
  expect(confirmed).toBeGreaterThan(5)
})

test('without confirmations, uploads are lost', async () => {
  const confirm = vi.spyOn(HeldLease.prototype, 'confirm').mockResolvedValue()
  onTestFinished(() => confirm.mockRestore())
  const { faults } = await compete(SEED, 600).catch((error) => ({ faults: [String(error)] }))
  expect(faults.join()).toMatch(/event is lost|is missing|another history/)
}, 240_000)

test('a second writer is refused while the first renews its lease', async () => {
  const [objects, times] = [new Map<string, Buffer>(), { ...HASTY, renewMs: 20, leaseMs: 60_000 }]
  await using first = await Store.open(temporaryFolder(), SMALL)
  const owner = uploaderOf(first, clientOf(objects), 'first', times)
  await owner.upload()
  await using second = await restored(objects)
  const rival = uploaderOf(second, clientOf(objects), 'second', times)
  await expect(rival.started).rejects.toMatchObject({ code: 'ERR_BUCKET', reason: 'locked' })
  await expect(second.append({ entity: 'e', fact: 'f' })).rejects.toMatchObject({
    reason: 'locked',
  })
  await owner.close()
  await vi.waitFor(() => second.append({ entity: 'e', fact: 'f' }), { timeout: 10_000 })
  await rival.close()
})

test('restore points older than historyMs are collected, and missing objects are uploaded again', async () => {
  const objects = new Map<string, Buffer>()
  await using store = await Store.open(temporaryFolder(), SMALL)
  const uploader = uploaderOf(store, clientOf(objects), 'only', HASTY)
  onTestFinished(() => uploader.close())
  await store.append({ entity: 'e', fact: 'kept' })
  await uploader.upload()
  const early = [...objects.keys()].filter((key) => /^(manifests|increments)/.test(key))
  await vi.waitFor(() => expect(early.filter((key) => objects.has(key))).toEqual([]), 20_000)
  for (const key of objects.keys()) if (key.startsWith('files/')) objects.delete(key)
  await vi.waitFor(async () => {
    await using copy = await restored(objects)
    expect(await idsOf(copy)).toEqual(await idsOf(store))
  }, 20_000)
}, 60_000)

describe('a lone writer', () => {
  const [times, HOUR_MS] = [{ ...HASTY, leaseMs: 60_000 }, 3_600_000]
  const KEPT = { entity: 'e', fact: 'kept' }

  test('is not displaced by its own requests for the lease, if they arrive late', async () => {
    const [objects, late] = [new Map<string, Buffer>(), new Map<string, Buffer>()]
    const client = clientOf(objects)
    let failures = 0
    const put: Bucket['put'] = async (key, body) => {
      if (failures++ >= 20) return client.put(key, body)
      late.set(key, Buffer.from(body))
      throw bucketError('unreachable', 'The request has timed out.')
    }
    await using store = await Store.open(temporaryFolder(), SMALL)
    const uploader = uploaderOf(store, { ...client, put }, 'only', times)
    onTestFinished(() => uploader.close())
    await vi.waitFor(() => uploader.upload(), 20_000)
    for (const [key, body] of late) objects.set(key, body)
    await uploader.upload()
    await store.append(KEPT)
    expect([...objects.keys()].filter((key) => key.startsWith('leases/'))).toHaveLength(1)
  }, 60_000)

  test('keeps the restore points after a purge while it retries the deletes', async () => {
    const objects = new Map<string, Buffer>()
    const client = clientOf(objects)
    let [mayDelete, refusals] = [false, 0]
    const remove: Bucket['delete'] = async (key) => {
      if (mayDelete) return client.delete(key)
      refusals++
      throw bucketError('refused', 'Access is denied.')
    }
    await using store = await Store.open(temporaryFolder(), SMALL)
    const uploader = uploaderOf(store, { ...client, delete: remove }, 'only', times, HOUR_MS)
    onTestFinished(() => uploader.close())
    const upload = () => store.append(KEPT).then(() => uploader.upload())
    await upload()
    const early = [...objects.keys()].filter((key) => key.startsWith('manifests/'))
    await upload()
    await expect(
      uploader.purge({ number: 1, endsHistory: 'always', mark: undefined }),
    ).rejects.toMatchObject({
      reason: 'refused',
    })
    await upload()
    await upload()
    refusals = 0
    await vi.waitFor(() => expect(refusals).toBeGreaterThan(0), 20_000)
    mayDelete = true
    await vi.waitFor(() => expect(early.filter((key) => objects.has(key))).toEqual([]), 20_000)
    await using copy = await restored(objects, 2)
    expect(await copy.head()).toBe(2)
    await expect(restored(objects, 0)).rejects.toMatchObject({ code: 'ERR_INVALID_ARGUMENT' })
  }, 60_000)

  test('does not hold up the restore of an earlier point with its new manifests', async () => {
    const objects = new Map<string, Buffer>()
    await using store = await Store.open(temporaryFolder(), SMALL)
    const uploader = uploaderOf(store, clientOf(objects), 'only', times, HOUR_MS)
    onTestFinished(() => uploader.close())
    const newestKey = () => new BucketHistory(clientOf(objects), undefined).newestKey()
    const addManifest = async () => {
      const before = await newestKey()
      await store.append(KEPT)
      // Each upload is a restore point. Without this, two appends could share one.
      await uploader.upload()
      await vi.waitFor(async () => expect(await newestKey()).not.toBe(before), 20_000)
    }
    for (const _ of [1, 2, 3]) await addManifest()
    let listings = 0
    const client = clientOf(objects)
    const list: Bucket['list'] = async (prefix) => {
      if (++listings > 10) throw new Error('The restore keeps starting again.')
      await addManifest()
      return client.list(prefix)
    }
    const folder = temporaryFolder()
    await transfer(
      new BucketHistory({ ...client, list }, undefined),
      { position: 1 },
      () => {},
      (plan) => new Download(folder).restore(plan),
    )
    await using copy = await Store.open(folder, SMALL)
    expect(await copy.head()).toBe(1)
  }, 60_000)
})

test.each([false, true])(
  'a repair is announced only if its lease is confirmed (displaced: %s)',
  async (isDisplaced) => {
    const [objects, warnings] = [new Map<string, Buffer>(), [] as string[]]
    const client = clientOf(objects)
    await using store = await Store.open(temporaryFolder(), SMALL)
    await store.append({ entity: 'e', fact: 'kept' })
    await uploaderOf(store, client, 'own', TIMES).close()
    for (const key of await client.list('files/')) objects.delete(key)
    const put: Bucket['put'] = (key, body) => {
      if (isDisplaced && key.startsWith('manifests/'))
        objects.set(leaseKey(leaseAfter(leaseOf(key), randomId())), Buffer.from('{}'))
      return client.put(key, body)
    }
    await uploaderOf(store, { ...client, put }, 'own', TIMES, 100, (one) =>
      warnings.push(one),
    ).close()
    expect(warnings).toEqual(
      isDisplaced ? [] : [expect.stringContaining('has uploaded its files again')],
    )
  },
)

test('a lease with many versions is replaced, and the history goes on', {
  tags: 'slow',
  timeout: 120_000,
}, async () => {
  const objects = new Map<string, Buffer>()
  const bucket = { ...clientOf(objects), server: { keepsVersions: true } }
  const put = vi.spyOn(bucket, 'put')
  const leases = () => put.mock.calls.map(([key]) => key).filter((key) => key.startsWith('leases/'))
  await using store = await Store.open(temporaryFolder(), SMALL)
  const uploader = uploaderOf(store, bucket, 'own', { ...TIMES, renewMs: 1 }, 3_600_000)
  const append = () => store.append({ entity: 'e', fact: 'kept' }).then(() => uploader.upload())
  try {
    await append()
    await expect.poll(() => new Set(leases()).size, { timeout: 80_000 }).toBe(2)
    await append()
  } finally {
    await uploader.close()
  }
  const versions = leases().lastIndexOf(leases()[0] as string) + 1
  expect(versions).toBeGreaterThan(2000)
  expect(versions).toBeLessThan(10_000)
  for (const position of [0, 1]) {
    await using copy = await restored(objects, position)
    expect(await copy.head()).toBe(position)
  }
})
