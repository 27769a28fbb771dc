// What earlier releases have left in a store, and this one must take into account. writing/histories.mjs wrote the stores.
import { cpSync, rmSync } from 'node:fs'
import { pathToFileURL } from 'node:url'
import { describe, expect, test } from 'vitest'
import { Store } from '../../index.js'
import { readBucketRecord, writeBucketRecord } from '../../src/bucket/record.js'
import { statesLostWith } from '../../src/personal/erasure/lost-states.js'
import { contextOf } from '../../src/store.js'
import { filesWith } from '../cluster/nodes.js'
import { tetralog } from '../helpers/command.js'
import { erasure } from '../helpers/encryption.js'
import { eventsOf, openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'
import { PERSONAL } from './application.mjs'
import { loaded } from './continuing.js'
import { Fixture } from './fixtures.js'

const bucketOf = (fixture: Fixture) => ({ url: pathToFileURL(fixture.path('bucket')).href })

/** Opens an encrypted store for `work`, and closes it and its vault. */
async function withKeys<T>(
  fixture: Fixture,
  personal: object | undefined,
  work: (store: Store) => Promise<T>,
  { vaultIsBackedUp, ...options }: Record<string, unknown> = {},
) {
  const { keys } = JSON.parse(fixture.text('secrets.json'))
  await using vault = await openStore(fixture.path('vault'))
  await using store = await openStore(fixture.path('store'), {
    encryption: { keys, vault, personal, vaultIsBackedUp },
    ...options,
  } as never)
  return await work(store)
}

test('a consumer stays reserved for the owner that 0.4.0 has recorded, and is then taken over', {
  tags: 'slow',
}, async () => {
  const store = await openStore(new Fixture('0.4.0', 'owned').path('store'), { shared: true })
  const consumer = await store.consume('remote', {}, () => {})
  expect(consumer.active).toBe(false)
  await expect.poll(() => consumer.active, { timeout: 25_000 }).toBe(true)
})

describe('of 0.1.0', () => {
  const fixtureOf = (name: string) => new Fixture('0.1.0-c4ead1f1', name)

  test('an encrypted store gets the note about its vault from backup and verify', async () => {
    const path = fixtureOf('expired-secrets').path('store')
    expect((await tetralog(['backup', path, temporaryFolder()])).stderr).toContain('vault')
    expect((await tetralog(['verify', path])).stderr).toContain('vault')
  })

  test('an erasure loses only the states whose events had expired before, and names them', async () => {
    await withKeys(fixtureOf('expired-secrets'), undefined, async (store) => {
      await store.retention.set({ name: 'few', match: {}, maxCount: 1 })
      expect((await loaded(store, 'parcels', 'expired')).state).toBe(5)
      await store.erase('courier')
      expect(await statesLostWith(contextOf(store, 'erase'), ['courier'])).toEqual(['expired'])
      expect((await loaded(store, 'parcels', 'whole')).state).toBe(5)
    })
  })

  test('a removed rule does not come back once a head has been signed', async () => {
    const fixture = fixtureOf('removed-rule')
    const open = () => openStore(fixture.path('store'), JSON.parse(fixture.text('secrets.json')))
    const store = await open()
    await store.signHead()
    await store.append(eventsOf('a', 5))
    await store.close()
    rmSync(fixture.path('store/state'), { recursive: true })
    cpSync(fixture.path('older-state'), fixture.path('store/state'), { recursive: true })
    await using swapped = await open()
    await expect(swapped.retention.list().toArray()).rejects.toMatchObject({
      code: 'ERR_STATE_LOST',
    })
  })

  test('the filters that a compaction has left are erased by the next', async () => {
    const folder = fixtureOf('left-filters').path('store')
    expect(filesWith(folder, 'ada@example.org')).not.toEqual([])
    await (await openStore(folder)).compact()
    expect(filesWith(folder, 'ada@example.org')).toEqual([])
  })
})

test('an erasure finds the plaintext that 0.2.0 has appended after the declaration', async () => {
  const erased = await withKeys(new Fixture('0.2.0', 'late-plaintext'), PERSONAL, (store) =>
    store.erase('ada'),
  )
  expect(erased).toMatchObject({ complete: false, readableEvents: [{ position: 12 }] })
})

describe('of 0.3.0', () => {
  test('an erasure does not hide a saved state with expired plaintext', async () => {
    const [fixture, personal] = [
      new Fixture('0.3.0', 'saved-plaintext'),
      { shipped: { subject: 'payload.customer' } },
    ]
    for (const keys of [1, 0])
      expect(await withKeys(fixture, personal, (store) => store.erase('a'))).toEqual(
        erasure(keys, 'savedStates'),
      )
  })

  test('a condition on a field that it has encrypted is refused', async () => {
    const personal = { shipped: { subject: 'entity', except: ['city'] } }
    const unless = { match: { fact: 'shipped', payload: { city: 'York' } } }
    const appending = withKeys(new Fixture('0.3.0', 'encrypted-field'), personal, (store) =>
      store.append({ entity: 'c', fact: 'noted' }, { unless }),
    )
    await expect(appending).rejects.toThrow(/may miss/)
  })

  test('a store with a bucket is refused at its start until its vault has one', async () => {
    allowWarnings('BUCKET_FAILING', 'CLOCK_OFF')
    const fixture = new Fixture('0.3.0', 'deferred-purge')
    const bucket = bucketOf(fixture)
    await expect(withKeys(fixture, undefined, async () => {}, { bucket })).rejects.toThrow(
      /has no bucket/,
    )
    const { keys } = JSON.parse(fixture.text('secrets.json'))
    const vault = await openStore(fixture.path('vault'), {
      bucket: { url: pathToFileURL(temporaryFolder()) },
    })
    await using store = await openStore(fixture.path('store'), {
      bucket,
      encryption: { keys, vault },
    })
    expect(await store.erase('b')).toMatchObject({ keys: 1 })
  })

  test('deferred purges keep an erasure incomplete only until one purge has been made', async () => {
    allowWarnings('BUCKET_FAILING', 'CLOCK_OFF')
    const fixture = new Fixture('0.3.0', 'deferred-purge')
    const erase = (subject: string, purgeBucket: boolean) =>
      withKeys(
        fixture,
        { shipped: { subject: 'entity' } },
        async (store) => {
          await store.compact({ purgeBucket })
          return store.erase(subject)
        },
        { bucket: bucketOf(fixture), vaultIsBackedUp: true },
      )
    // The program that wrote the fixture is refused at its start, until it leaves the option out.
    const bucket = { ...bucketOf(fixture), deferPurge: true }
    await expect(openStore(fixture.path('store'), { bucket })).rejects.toThrow(/leave it out/)
    expect(await erase('a', false)).toEqual({ ...erasure(1, 'bucket'), until: expect.any(Date) })
    expect(await erase('a', true)).toEqual(erasure(0))
    expect(await erase('b', false)).toEqual(erasure(1))
  })

  test('the first purge keeps the restore points, although it renews the saved states', async () => {
    allowWarnings('BUCKET_FAILING', 'CLOCK_OFF')
    const fixture = new Fixture('0.3.0', 'purged-bucket')
    const store = await openStore(fixture.path('store'), { bucket: bucketOf(fixture) })
    await store.upload()
    const position = await store.head()
    await store.append({ entity: 'later', fact: 'noted' })
    await store.compact({ purgeBucket: true })
    expect(
      await Store.restore(bucketOf(fixture), temporaryFolder(), { asOf: position }),
    ).toMatchObject({ position })
  })
})

test('the former directory of a store is brought up to date, although opening it raises its format', async () => {
  allowWarnings('BUCKET_FAILING', 'CLOCK_OFF')
  const fixture = new Fixture('0.4.0', 'handed-over')
  const [former, bucket] = [fixture.path('former'), bucketOf(fixture)]
  // The directory remembers where its bucket was when the fixture was written.
  await writeBucketRecord(former, { purge: false, ...(await readBucketRecord(former)), ...bucket })
  const store = await openStore(former, { bucket })
  expect([await store.head(), await store.meta.get('head')]).toEqual([1, 1])
})
