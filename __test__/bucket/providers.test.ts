// A store works with what a server offers, or refuses it on the first day. It also spares the server needless requests.
import { setTimeout } from 'node:timers/promises'
import { expect, test, vi } from 'vitest'
import { generateKey, Store } from '../../index.js'
import { bucketUrlOf } from '../../src/bucket/backends/s3.js'
import { greatestLease, HeldLease } from '../../src/bucket/lease.js'
import { checkLocation, type S3Location } from '../../src/bucket/location.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { clusterOf, EVENT, gate, nodeOf } from '../cluster/nodes.js'
import { fillSegments, offloading, SMALL } from '../helpers/compression.js'
import { refusedArgument } from '../helpers/refusals.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'
import { eventually } from '../server/servers.js'
import { bucketAt, failsAs } from './buckets.js'
import { startProvider } from './provider.js'

vi.setConfig({ testTimeout: 120_000 })

test('a new machine pages without tokens, and waits for the last upload to reach its region', async () => {
  const { bucket, quirks, keys } = await startProvider()
  const store = await openStore(temporaryFolder(), { bucket, durability: 'bucket' })
  for (let n = 0; n < 12; n++) await store.append(EVENT)
  await store.close()
  expect(keys('probes/')).toEqual([])
  quirks.hides = new RegExp(keys('increments/').at(-1) as string)
  const opening = openStore(temporaryFolder(), { bucket, durability: 'bucket' })
  await setTimeout(2000)
  quirks.hides = undefined
  expect(await (await opening).head()).toBe(11)
})

test.each([
  [{ isLocked: true }, 'be replaced'],
  [{ ignoresMarker: true }, 'repeats its pages'],
  [{ reordersMs: Infinity }, 'outdated objects'],
  [{ hides: /./ }, 'strong consistency'],
])('a server with %o is refused, and gets no lease', { tags: 'slow' }, async (quirks, text) => {
  allowWarnings('BUCKET_FAILING')
  const [{ bucket, keys }, folder] = [await startProvider(quirks), temporaryFolder()]
  expect((await failsAs('refused', () => Store.open(folder, { bucket }))).message).toContain(text)
  await (await Store.open(folder)).close()
  await failsAs('refused', async () => (await openStore(folder, { bucket })).upload())
  expect(keys('leases/')).toEqual([])
})

test('a server that reorders writes within a second passes the probe, and keeps a release', {
  tags: 'slow',
}, async () => {
  const { url, credentials } = (await startProvider({ reordersMs: 1000 })).bucket
  const bucket = await bucketAt(url, credentials)
  const holder = { directory: 'own', boot: '', lock: '', host: 'here' }
  const lease = await HeldLease.take(bucket, holder, undefined, undefined)
  lease.inherited.permit = 'a permit'
  await lease.release()
  expect(await greatestLease(bucket)).toMatchObject({ released: true, permit: 'a permit' })
})

test('a purge says that old versions remain', { tags: 'slow' }, async () => {
  const { bucket } = await startProvider({ isVersioned: true })
  const store = await openStore(temporaryFolder(), { bucket })
  await store.append(EVENT)
  await store.delete('e')
  expect(await store.compact({ purgeBucket: true })).toMatchObject({ bucketKeepsVersions: true })
})

test("an erasure says that old versions of the vault's objects remain", {
  tags: 'slow',
}, async () => {
  const { bucket } = await startProvider({ isVersioned: true })
  const vault = await openStore(temporaryFolder(), { bucket })
  const personal = { registered: { subject: 'entity' } } as const
  const store = await openStore(temporaryFolder(), {
    encryption: { keys: generateKey(), vault, personal },
  } as never)
  await store.append({ entity: 'ada', fact: 'registered', payload: { name: 'Ada' } })
  const reasons = [{ code: 'oldVersions' }]
  expect(await store.erase('ada')).toMatchObject({ keys: 1, complete: false, reasons })
  expect(await store.problems()).toMatchObject([{ code: 'ERASURE_INCOMPLETE' }])
  const accepted = await store.erase('ada', { allowOldVersions: true })
  expect(accepted).toEqual({ keys: 0, complete: true, bucketKeepsVersions: true })
  expect(await store.problems()).toEqual([])
})

test("the old versions of a store's plaintext are remembered", { tags: 'slow' }, async () => {
  const { bucket } = await startProvider({ isVersioned: true })
  const path = temporaryFolder()
  const plain = await openStore(path, { bucket })
  await plain.append({ entity: 'ada', fact: 'registered', payload: { name: 'Ada' } })
  await plain.delete('ada')
  await plain.compact({ purgeBucket: true })
  await plain.close()
  const personal = { registered: { subject: 'entity' } }
  const vault = await openStore(temporaryFolder())
  const encryption = { keys: generateKey(), vault, vaultIsBackedUp: true, personal }
  const store = await openStore(path, { bucket, encryption } as never)
  for (const _ of [1, 2]) {
    const { reasons } = await store.erase('ada', { allowUnknown: true })
    expect(reasons).toMatchObject([{ code: 'oldVersions' }])
  }
})

test('addressing=virtual puts the bucket into the host name', () => {
  const at = (host: string) =>
    checkLocation(
      `s3://acme/shop?endpoint=https://${host}&addressing=virtual`,
      { accessKeyId: 'a', secretAccessKey: 'b' },
      'bucket',
    )
  expect(bucketUrlOf(at('s3.invalid') as S3Location)).toBe('https://acme.s3.invalid')
  refusedArgument(() => at('127.0.0.1'), 'bucket.url')
})

test('offloading goes on while garbage is deleted, and its manifests do not pile up', {
  tags: 'slow',
}, async () => {
  allowWarnings('BUCKET_FAILING')
  const [deleting, folder] = [gate(), temporaryFolder()]
  const { bucket, keys } = await startProvider({ deleting: deleting.promise })
  const store = await openStore(folder, { ...SMALL, bucket: { ...bucket, localBytes: 0 } })
  await store.upload()
  await store.meta.set('value', 1).then(() => store.meta.set('value', undefined))
  await store.upload()
  const [first] = keys('manifests/')
  const compacting = store.compact({ purgeBucket: true }).catch(() => {})
  await eventually(() => expect(keys('manifests/')).not.toContain(first))
  for (const segments of [3, 6]) await fillSegments(store).then(() => offloading(folder, segments))
  deleting.resolve()
  await compacting
  await eventually(() => expect(keys('manifests/')).toHaveLength(2))
})

test("a node's heartbeats cause no upload, but its values do", { tags: 'slow' }, async () => {
  const { bucket, keys } = await startProvider()
  const { store } = await nodeOf(new MemoryJournal(), { bucket: { ...bucket, intervalMs: 20 } })
  await store.upload()
  const before = keys('increments/')
  for (let n = 0; n < 5; n++)
    await clusterOf(store)
      .report()
      .then(() => setTimeout(100))
  expect(keys('increments/')).toEqual(before)
  await store.meta.set('value', 1)
  await eventually(() => expect(keys('increments/')).not.toEqual(before))
})
