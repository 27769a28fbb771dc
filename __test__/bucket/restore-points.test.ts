// Which compactions end the earlier restore points.
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { generateKey, Store } from '../../index.js'
import { EVENT } from '../cluster/nodes.js'
import { tetralog } from '../helpers/command.js'
import { SIGNING } from '../helpers/keys.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'
import { connected } from '../rpc/processes.js'
import { served } from '../server/servers.js'
import { FolderBucket } from './backups.js'

vi.setConfig({ testTimeout: 120_000 })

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

test('only a compaction after a removal by the program ends them', { tags: 'slow' }, async () => {
  const bucket = new FolderBucket()
  const store = await bucket.open()
  await store.append(['a', 'b'].map((entity) => ({ entity, fact: 'f', payload: { name: 'Ada' } })))
  const count = { name: 'count', snapshotEvery: 1, initial: () => 0, apply: (n: number) => n + 1 }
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
      await survives(bucket, store, () => change().then(() => store.compact())),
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
        await store.compact()
      })
    expect(await survivesSetting(undefined, undefined)).toBe(true)
    expect(await survivesSetting(1, 1)).toBe(true)
    expect(await survivesSetting(1)).toBe(true)
    expect(await survivesSetting(2, 1)).toBe(false)
    expect(await survivesSetting(3, 3, 1)).toBe(false)
  },
)

test('such a call still syncs the earlier events, and fails in a displaced store', async () => {
  allowWarnings('TETRALOG_BUCKET')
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
  allowWarnings('TETRALOG_BUCKET', 'TETRALOG_STATE_LOST')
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
    expect(await survives(bucket, store, () => store.compact())).toBe(isRoutine)
})

test('deferPurge keeps them, also in a command, until a compaction without it', async () => {
  const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
  const store = await bucket.open({ bucket: { ...bucket.quiet, deferPurge: true } }, folder)
  const purge = async () => {
    await store.delete('e').then(() => store.compact())
    await store.close()
    expect((await tetralog(['compact', folder, '--bucket', bucket.url])).code).toBe(0)
  }
  expect(await survives(bucket, store, purge)).toBe(true)
  const strict = await bucket.open({ bucket: { ...bucket.quiet, deferPurge: false } }, folder)
  expect(await survives(bucket, strict, () => strict.compact())).toBe(false)
})

test('erase(), rewrap() and rekey end them in spite of deferPurge', { tags: 'slow' }, async () => {
  const [ofVault, bucket, keys] = [new FolderBucket(), new FolderBucket(), generateKey()]
  const vault = await ofVault.open({ bucket: { ...ofVault.quiet, deferPurge: true } })
  const store = await openStore(temporaryFolder(), { encryption: { keys, vault } })
  let subjects = 0
  const addKey = () =>
    store.append({ ...EVENT, encrypt: { subject: `${++subjects}` }, payload: 'secret' })
  expect(await survives(ofVault, vault, () => store.erase('1'), addKey)).toBe(false)
  expect(await survives(ofVault, vault, () => store.rewrap(), addKey)).toBe(false)
  const signed = await bucket.open({ ...SIGNING, bucket: { ...bucket.quiet, deferPurge: true } })
  expect(await survives(bucket, signed, () => signed.compact({ rekey: true }))).toBe(false)
})

test('the filter of a deleted consumer is purged, if an earlier compaction had to keep it', {
  tags: 'slow',
}, async () => {
  allowWarnings('TETRALOG_FILTER_KEPT')
  const bucket = new FolderBucket()
  const store = await bucket.open()
  await store.append({ entity: 'ada', fact: 'f' })
  const consumer = await store.consume('c', { entity: 'ada' }, () => {}, { from: 'start' })
  await consumer.upTo()
  await store.delete('ada').then(() => store.compact())
  await consumer.close().then(() => store.consumers.delete('c'))
  expect(await survives(bucket, store, () => store.compact())).toBe(false)
})

test('a start with a mistyped prefix does not use up a pending purge', {
  tags: 'slow',
}, async () => {
  allowWarnings('TETRALOG_BUCKET')
  const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
  const store = await bucket.open({}, folder)
  const detour = async () => {
    await store.delete('e').then(() => store.close())
    await tetralog(['compact', folder])
    for (const one of [new FolderBucket(), bucket]) await (await one.open({}, folder)).close()
  }
  expect(await survives(bucket, store, detour)).toBe(false)
})

test.each(['increments/', 'manifests/'])(
  'damage to the last of the %s ends no earlier point',
  { tags: 'slow' },
  async (kind) => {
    allowWarnings('TETRALOG_BUCKET')
    const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
    const store = await bucket.open({}, folder)
    const restart = async () => {
      await store.compact().then(() => store.append(EVENT))
      await store.close()
      writeFileSync(join(bucket.path, bucket.keys(kind).at(-1) as string), 'damaged')
      await (await bucket.open({}, folder)).compact()
    }
    expect(await survives(bucket, store, restart)).toBe(true)
  },
)
