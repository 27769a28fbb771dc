// What is compacted or erased leaves the bucket too.

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test, vi } from 'vitest'
import { generateKey, type Store } from '../../index.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { nodeOf } from '../cluster/nodes.js'
import { hasZstd } from '../helpers/compression.js'
import { rejected } from '../helpers/refusals.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'
import { appendOrders, contentsOf, FolderBucket } from './backups.js'
import { failsAs } from './buckets.js'

const SECRET = 'ada@example.org'
const PURGE = { purgeBucket: true }
const eventually = (check: () => unknown) => vi.waitFor(check, { timeout: 20_000, interval: 200 })

/** Uploads the secret in an increment, and deletes it. */
async function uploadAndDelete(store: Store): Promise<void> {
  await store.upload()
  await store.append({ entity: 'user:1', fact: 'registered', payload: SECRET })
  await appendOrders(store, 1500)
  await store.upload()
  await store.delete('user:1')
}

describe.skipIf(!hasZstd)('compact() with purgeBucket (needs zstd)', () => {
  test('purges the bucket, ends earlier restore points, and spares foreign objects', async () => {
    const bucket = new FolderBucket()
    const store = await bucket.open()
    await uploadAndDelete(store)
    writeFileSync(join(bucket.path, 'manifests', 'README'), 'Not ours.')
    // A kill in the middle of an upload leaves such a file.
    writeFileSync(join(bucket.path, '.tetralog-0000000000000000.tmp'), SECRET)
    expect(bucket.objectsWith(SECRET)).not.toEqual([])
    await store.compact(PURGE)
    expect(bucket.objectsWith(SECRET)).toEqual([])
    expect(bucket.keys()).toContain('manifests/README')
    await rejected(() => bucket.restored({ asOf: 0 }), 'ERR_INVALID_ARGUMENT')
    await appendOrders(store, 1)
    await store.upload()
    expect(await contentsOf(await bucket.restored())).toEqual(await contentsOf(store))
  })

  test('rejects if the bucket fails, and finishes by itself, also after a restart', {
    tags: 'slow',
    timeout: 60_000,
  }, async () => {
    allowWarnings('BUCKET_FAILING')
    for (const restarts of [false, true]) {
      const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
      const store = await bucket.open({}, folder)
      await uploadAndDelete(store)
      const bringBack = bucket.takeAway()
      expect((await failsAs('refused', () => store.compact(PURGE))).message).toMatch(
        /are compacted, but/,
      )
      if (restarts) await store.close()
      bringBack()
      if (restarts) await bucket.open({}, folder)
      await eventually(() => expect(bucket.objectsWith(SECRET)).toEqual([]))
    }
  })

  test('with bucket: false leaves the purge to the next opening with the bucket', {
    tags: 'slow',
  }, async () => {
    const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
    const store = await bucket.open({}, folder)
    await uploadAndDelete(store)
    await store.close()
    const without = await openStore(folder, { bucket: false })
    expect(await without.compact(PURGE)).toHaveProperty('bucketUntil')
    await without.close()
    await (await bucket.open({}, folder)).close()
    expect(bucket.objectsWith(SECRET)).toEqual([])
    const keys = bucket.keys('manifests/')
    await (await bucket.open({}, folder)).close()
    expect(bucket.keys('manifests/')).toEqual(expect.arrayContaining(keys))
  })

  test("on one node purges the other nodes' buckets", { tags: 'slow' }, async () => {
    const [journal, bucket] = [new MemoryJournal(), new FolderBucket()]
    const [a, b] = [await nodeOf(journal, { bucket: bucket.quiet }), await nodeOf(journal)]
    await uploadAndDelete(a.store)
    await b.store.compact()
    await eventually(async () => expect((await a.store.compact({ dryRun: true })).events).toBe(0))
    expect(await a.store.compact()).toHaveProperty('bucketUntil')
    await eventually(() => expect(bucket.objectsWith(SECRET)).not.toEqual([]))
    await b.store.compact(PURGE)
    await eventually(() => expect(bucket.objectsWith(SECRET)).toEqual([]))
  })
})

describe('an encrypted store', () => {
  const keys = generateKey()
  const secretOf = (subject: string) => ({
    entity: subject,
    fact: 'f',
    payload: SECRET,
    encrypt: { subject },
  })

  async function encrypted(options = {}) {
    const [ofStore, ofVault] = [new FolderBucket(), new FolderBucket()]
    const vault = await ofVault.open()
    const store = await ofStore.open({ encryption: { keys, vault }, ...options })
    const restored = async () =>
      ofStore.restored({}, { encryption: { keys, vault: await ofVault.restored() } })
    return { ofStore, ofVault, vault, store, restored }
  }

  test.each([{}, { shared: true }])(
    'is uploaded only after its vault, with %o',
    { tags: 'slow' },
    async (options) => {
      allowWarnings('BUCKET_FAILING')
      const { ofStore, ofVault, vault, store, restored } = await encrypted(options)
      await store.append(secretOf('a'))
      await store.upload()
      const bringBack = ofVault.takeAway()
      await store.append(secretOf('b'))
      expect((await failsAs('refused', () => store.upload())).message).toMatch(/until the vault/)
      expect(await (await ofStore.restored()).head()).toBe(0)
      bringBack()
      await store.append(secretOf('c'))
      await vault.close()
      await store.close()
      expect((await (await restored()).latest('c'))?.payload).toBe(SECRET)
    },
  )

  test.skipIf(!hasZstd)(
    "has an erased key removed from its vault's bucket (needs zstd)",
    { tags: 'slow' },
    async () => {
      const { ofVault, vault, store, restored } = await encrypted()
      await store.append([secretOf('a'), secretOf('b')])
      await store.upload()
      const wrapped = Buffer.from((await vault.latest('a'))?.bytes() as Uint8Array)
      expect(ofVault.objectsWith(wrapped)).not.toEqual([])
      await store.erase('a')
      expect(ofVault.objectsWith(wrapped)).toEqual([])
      const events = await (await restored()).all().toArray()
      expect(events.map(({ erased }) => erased)).toEqual([true, false])
    },
  )
})
