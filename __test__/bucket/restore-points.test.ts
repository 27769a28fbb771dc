// Which compactions end the earlier restore points.
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { generateKey, Store } from '../../index.js'
import { overdueCopies } from '../../src/personal/erasure/awaited-copies.js'
import { EVENT } from '../cluster/nodes.js'
import { tetralog } from '../helpers/command.js'
import { memoryVault, registered } from '../helpers/encryption.js'
import { SIGNING } from '../helpers/keys.js'
import { embeddedContextOf, openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'
import { connected } from '../remote/processes.js'
import { served } from '../server/servers.js'
import { FolderBucket } from './backups.js'

vi.setConfig({ testTimeout: 120_000 })

const PURGE = { purgeBucket: true }
const DAY_MS = 86_400_000

/** Returns whether a restore point from before some work is still there afterwards. */
async function survives(
  bucket: FolderBucket,
  store: Store,
  work: () => Promise<unknown>,
  append: () => Promise<unknown> = () => store.append(EVENT),
): Promise<boolean> {
  await append().then(() => store.upload())
  const position = await store.head()
  await append()
  await work()
  return Store.restore(bucket.quiet, temporaryFolder(), { asOf: position }).then(
    () => true,
    (error: Error) => (error.message.includes('before the oldest') ? false : Promise.reject(error)),
  )
}

test('purgeBucket ends them only after a removal by the program', { tags: 'slow' }, async () => {
  const bucket = new FolderBucket()
  const store = await bucket.open()
  await store.append(['a', 'b'].map((entity) => ({ entity, fact: 'f', payload: { name: 'Ada' } })))
  const count = {
    name: 'count',
    revision: 1,
    snapshotEvery: 1,
    initial: () => 0,
    apply: (n: number) => n + 1,
  }
  const consumer = await store.consume('c', {}, () => {}, { from: 'start' })
  const save = () => store.snapshots.save('a', { version: 0, state: 1 })
  const routine = () => store.load(count, 'e').then(() => consumer.upTo())
  const changes: [isRoutine: boolean, () => Promise<unknown>][] = [
    [true, routine],
    [true, () => store.meta.set('value', 1).then(save)],
    [false, () => store.meta.set('value', 2)],
    [false, () => store.meta.set('value', undefined)],
    [false, save],
    [false, () => store.snapshots.delete('a')],
    [false, () => store.redact('b', { members: ['name'] })],
    [false, () => store.delete('b')],
    [true, routine],
    [true, () => store.retention.set({ name: 'few', match: { entity: 'e' }, maxCount: 5 })],
  ]
  for (const [isRoutine, change] of changes)
    expect(
      await survives(bucket, store, () => change().then(() => store.compact(PURGE))),
      `${change}`,
    ).toBe(isRoutine)
})

test.each(['embedded', 'shared', 'connected'])(
  'a meta.set() that changes nothing ends none (%s)',
  { tags: 'slow' },
  async (mode) => {
    const bucket = new FolderBucket()
    const store = await bucket.open({ shared: mode === 'shared' })
    const server = mode === 'connected' ? await served({ store }) : undefined
    const { meta } = server ? await connected(server.url, { token: server.token }) : store
    const survivesSetting = (...values: (number | undefined)[]) =>
      survives(bucket, store, async () => {
        await Promise.all(values.map((value) => meta.set('value', value)))
        expect(await meta.get('value')).toBe(values.at(-1))
        await store.compact(PURGE)
      })
    expect(await survivesSetting(undefined, undefined)).toBe(true)
    expect(await survivesSetting(1, 1)).toBe(true)
    expect(await survivesSetting(1)).toBe(true)
    expect(await survivesSetting(2, 1)).toBe(false)
    expect(await survivesSetting(3, 3, 1)).toBe(false)
  },
)

test('such a call still syncs the earlier events, and fails in a displaced store', async () => {
  allowWarnings('BUCKET_FAILING')
  const bucket = new FolderBucket()
  const store = await bucket.open({ durability: 'none' })
  await store.meta.set('value', 1).then(() => store.upload())
  await store.append(EVENT).then(() => store.meta.set('value', 1))
  expect((await store.stats()).syncedPosition).toBe(0)
  bucket.expireLease()
  await bucket.open()
  for (const call of [() => store.upload(), () => store.meta.set('value', 1)])
    await expect(call()).rejects.toMatchObject({ code: 'ERR_BUCKET', reason: 'locked' })
})

test('removing a lost value is a change', async () => {
  allowWarnings('BUCKET_FAILING', 'TASK_FAILING')
  const folder = temporaryFolder()
  const before = await openStore(folder)
  await before.meta.set('value', 1).then(() => before.close())
  rmSync(join(folder, 'state', '0000000001'), { recursive: true })
  const { meta } = await new FolderBucket().open({}, folder)
  await expect(meta.get('value')).rejects.toMatchObject({ code: 'ERR_STATE_LOST' })
  await meta.set('value', undefined)
  expect(await meta.get('value')).toBeUndefined()
})

test('a new machine knows of a value that the old one has dropped by itself', {
  tags: 'slow',
}, async () => {
  const bucket = new FolderBucket()
  const old = await bucket.open()
  await old.meta.set('value', 'secret').then(() => old.meta.set('value', undefined))
  // The state log is replaced when it has grown by a segment.
  await old.meta
    .set('one', 'x'.repeat(600_000))
    .then(() => old.meta.set('two', 'x'.repeat(600_000)))
  await old.close()
  const store = await bucket.open()
  for (const isRoutine of [false, true])
    expect(await survives(bucket, store, () => store.compact(PURGE))).toBe(isRoutine)
})

test.each(['embedded', 'shared', 'connected', 'http', 'command'])(
  'a compaction keeps them unless it is told to purge the bucket (%s)',
  async (way) => {
    const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
    const store = await bucket.open({ shared: way !== 'embedded' }, folder)
    const server = way === 'connected' || way === 'http' ? await served({ store }) : undefined
    const compact = async (purgeBucket?: true): Promise<{ bucketUntil?: Date | string }> => {
      if (way === 'command') {
        const flags = purgeBucket ? ['--purge-bucket'] : []
        return JSON.parse((await tetralog(['compact', folder, ...flags])).stdout)
      }
      if (server === undefined) return store.compact({ purgeBucket })
      const { url, token } = server
      if (way === 'connected') return (await connected(url, { token })).compact({ purgeBucket })
      const response = await fetch(`${url}/compactions`, {
        method: 'POST',
        headers: { authorization: `Bearer ${token}`, 'content-type': 'application/json' },
        body: JSON.stringify({ purgeBucket }),
      })
      return (await response.json()) as { bucketUntil?: string }
    }
    const keep = async () => {
      await store.delete('e')
      const until = Number(new Date((await compact()).bucketUntil as string))
      expect((until - Date.now()) / DAY_MS).toBeCloseTo(8, 1)
    }
    expect(await survives(bucket, store, keep)).toBe(true)
    expect(await (await bucket.restored({ asOf: 0 })).all().count()).toBe(1)
    const purge = async () => expect(await compact(true)).not.toHaveProperty('bucketUntil')
    expect(await survives(bucket, store, purge)).toBe(false)
  },
)

test('a new machine knows until when they have purged data, and when that has gone', async () => {
  const bucket = new FolderBucket()
  const old = await bucket.open()
  await old.append(EVENT).then(() => old.upload())
  expect(await old.compact()).not.toHaveProperty('bucketUntil')
  await old.delete('e')
  const { bucketUntil } = await old.compact()
  await old.close()
  const store = await bucket.open()
  expect(await store.compact()).toMatchObject({ bucketUntil })
  await store.close()
  const brief = await bucket.open({ bucket: { ...bucket.quiet, historyMs: 0 } })
  expect(await brief.compact()).not.toHaveProperty('bucketUntil')
})

test('a compaction that need not purge the bucket succeeds while that fails', async () => {
  allowWarnings('BUCKET_FAILING')
  const bucket = new FolderBucket()
  const store = await bucket.open()
  const duringOutage = async () => {
    const bringBack = bucket.takeAway()
    await store.delete('e')
    expect(await store.compact()).toMatchObject({ events: 2, bucketUntil: expect.any(Date) })
    bringBack()
    await store.upload()
  }
  expect(await survives(bucket, store, duringOutage)).toBe(true)
})

test.each([
  ['is damaged', () => 'damaged'],
  [
    'has a purge that 0.4.0 deferred',
    (url: string) => JSON.stringify({ url, purge: true, isRoutine: true, deferPurge: true }),
  ],
])('a file BUCKET that %s ends none', async (_, textOf) => {
  const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
  const store = await bucket.open({}, folder)
  const restart = async () => {
    await store.delete('e').then(() => store.close())
    writeFileSync(join(folder, 'BUCKET'), textOf(bucket.url))
    await (await bucket.open({}, folder)).compact()
  }
  expect(await survives(bucket, store, restart)).toBe(true)
})

test('erase(), rewrap() and rekey end them without being told', { tags: 'slow' }, async () => {
  const [ofVault, bucket, keys] = [new FolderBucket(), new FolderBucket(), generateKey()]
  const vault = await ofVault.open()
  const store = await openStore(temporaryFolder(), { encryption: { keys, vault } })
  let subjects = 0
  const addKey = () =>
    store.append({ ...EVENT, encrypt: { subject: `${++subjects}` }, payload: 'secret' })
  expect(await survives(ofVault, vault, () => store.erase('1'), addKey)).toBe(false)
  expect(await survives(ofVault, vault, () => store.rewrap(), addKey)).toBe(false)
  const signed = await bucket.open(SIGNING)
  expect(await survives(bucket, signed, () => signed.compact({ rekey: true }))).toBe(false)
})

test('an erasure that waits for them is a problem only while they are overdue', {
  tags: 'slow',
}, async () => {
  const [bucket, folder, vault] = [new FolderBucket(), temporaryFolder(), await memoryVault()]
  const plain = await bucket.open({}, folder)
  await plain.append(registered('ada', 'a'))
  await plain.close()
  const personal = { registered: { subject: 'entity' } }
  const encryption = { keys: generateKey(), vault, vaultIsBackedUp: true, personal }
  const store = await bucket.open({ encryption } as never, folder)
  await store.redact('ada', { upTo: 0 })
  await store.compact()
  const { until } = await store.erase('ada', { allowUnknown: true })
  const later = () => overdueCopies(embeddedContextOf(store), Number(until) + 2 * DAY_MS)
  expect(await store.problems()).toEqual([])
  expect(await later()).toMatchObject([{ message: expect.stringContaining('restore points') }])
  await store.compact(PURGE)
  expect(await later()).toEqual([])
})

test('the filter of a deleted consumer is purged, if an earlier compaction had to keep it', {
  tags: 'slow',
}, async () => {
  const bucket = new FolderBucket()
  const store = await bucket.open()
  await store.append({ entity: 'ada', fact: 'f' })
  const consumer = await store.consume('c', { entity: 'ada' }, () => {}, { from: 'start' })
  await consumer.upTo()
  await store.delete('ada').then(() => store.compact(PURGE))
  await consumer.close().then(() => store.consumers.delete('c'))
  expect(await survives(bucket, store, () => store.compact(PURGE))).toBe(false)
})

test('a detour to another prefix does not use up a pending purge', {
  tags: 'slow',
}, async () => {
  allowWarnings('BUCKET_FAILING')
  const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
  const store = await bucket.open({}, folder)
  const detour = async () => {
    await store.delete('e').then(() => store.close())
    await tetralog(['compact', folder, '--no-bucket', '--purge-bucket'])
    const other = new FolderBucket()
    await (await other.open({ bucket: other.after(bucket) }, folder)).close()
    await (await bucket.open({ bucket: bucket.after(other) }, folder)).close()
  }
  expect(await survives(bucket, store, detour)).toBe(false)
})

test.each(['increments/', 'manifests/'])(
  'damage to the last of the %s ends no earlier point',
  { tags: 'slow' },
  async (kind) => {
    allowWarnings('BUCKET_FAILING')
    const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
    const store = await bucket.open({}, folder)
    const restart = async () => {
      await store.compact(PURGE).then(() => store.append(EVENT))
      await store.close()
      writeFileSync(join(bucket.path, bucket.keys(kind).at(-1) as string), 'damaged')
      await (await bucket.open({}, folder)).compact(PURGE)
    }
    expect(await survives(bucket, store, restart)).toBe(true)
  },
)
