// `complete` in the result of `erase()` is true only if nothing is left, and each reason goes once its advice is followed.
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { describe, expect, test, vi } from 'vitest'
import { type Fold, Store } from '../../index.js'
import { bucketBackup } from '../../src/bucket/store/interface.js'
import { keyOfEntity } from '../../src/folds/snapshots/saved-states.js'
import { BlindIndexSearch } from '../../src/personal/vault/search.js'
import { contextOf } from '../../src/store.js'
import { filesWith } from '../cluster/nodes.js'
import { erasure, keys, releases } from '../helpers/encryption.js'
import { embeddedContextOf, openStore, temporaryFolder, testOfWriter } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'

const fact = 'shipped'
const BY_ENTITY = { shipped: { subject: 'entity' } }
const BY_FIELD = { shipped: { subject: 'payload.customer' } }
const shipped = (customer: string) => ({
  entity: customer,
  fact,
  payload: { customer, address: 'Lane 1' },
})

describe('plaintext that names no subject', () => {
  const OLD = { entity: 'order:1', fact, payload: { customerId: 7, address: 'Lane 1' } }

  test('keeps every erasure incomplete until it is redacted and purged', async () => {
    const open = await releases()
    await (await open()).append(OLD)
    const store = await open(BY_FIELD)
    await store.append([shipped('7'), shipped('8')])
    expect(await store.erase('8')).toEqual(erasure(1, 'noSubject'))
    const result = await store.erase('7')
    expect(result).toEqual(erasure(1, 'noSubject'))
    for (const { entity, id, members } of result.reasons?.[0]?.events ?? [])
      await store.redact({ entity, id }, { members })
    await store.compact()
    expect(await store.erase('7')).toEqual(erasure(0))
  })

  test('is attributed by an upcast', async () => {
    const open = await releases()
    await (await open()).append(OLD)
    const apply = ({ payload }: { payload: typeof OLD.payload }) => ({
      customer: payload?.customerId,
      ...payload,
    })
    const store = await open(BY_FIELD, { upcast: { writes: 'all', apply } })
    await store.append(shipped('8'))
    expect(await store.erase('8')).toEqual(erasure(1))
    expect(await store.erase('7')).toMatchObject({ ...erasure(0, 'readable'), readable: 1 })
  })
})

describe.each([
  ['its entity', BY_ENTITY],
  ['a field', BY_FIELD],
])('a saved state of a subject in %s', (_, personal) => {
  const [name, revision] = ['customer', 1]
  const customer: Fold<object> = {
    name,
    revision,
    initial: () => ({}),
    apply: (state, { payload }) => ({ ...state, ...(payload as object) }),
  }
  const visit = { entity: 'a', fact: 'visited' }
  const save = async (store: Store, change: object = {}) => {
    const { state, version } = await store.load(customer, 'a')
    await store.snapshots.save('a', { name, revision, version, state: { ...state, ...change } })
  }
  const expire = async (store: Store) => {
    await save(store)
    await store.retention.set({ name, match: { entity: 'a' }, behindSnapshot: name })
    await store.compact()
  }

  test('is reported while it has expired plaintext, and until it is corrected', async () => {
    const open = await releases()
    const before = await open()
    await before.append([shipped('a'), visit, visit])
    await expire(before)
    const store = await open(personal)
    await store.append(shipped('a'))
    expect(await store.erase('a')).toEqual(erasure(1, 'savedStates'))
    expect(await store.erase('a')).toEqual(erasure(0, 'savedStates'))

    const { version } = await store.load(customer, 'a')
    await store.redact('a', { partial: true })
    await store.snapshots.save('a', { name, revision, version, state: {} })
    await store.compact()
    expect(await store.erase('a')).toEqual(erasure(0))
  })

  test.each([
    ['another event', { entity: 'a', fact: 'visited' }],
    ['another field', { entity: 'a', fact }],
  ])('is still reported if it was saved after the redaction of %s', async (_, match) => {
    const open = await releases()
    const before = await open()
    const ip = '192.0.2.1'
    await before.append([
      { ...shipped('a'), payload: { ...shipped('a').payload, ip } },
      { ...visit, payload: { ip } },
    ])
    await before.redact(match, { members: ['ip'] })
    await before.compact()
    await before.append(visit)
    await expire(before)
    const store = await open(personal)
    await store.append(shipped('a'))
    expect(await store.erase('a')).toEqual(erasure(1, 'savedStates'))
  })

  test('is reported if it belongs to a projection', async () => {
    const open = await releases()
    const before = await open()
    await before.append([shipped('a'), visit])
    await before.project(customer).upTo()
    await before.retention.set({ name, match: { entity: 'a' }, maxCount: 1 })
    await before.compact()
    const store = await open(personal)
    await store.append(shipped('a'))
    expect(await store.erase('a')).toEqual(erasure(1, 'savedStates'))
  })

  test('is not reported if the fact was always encrypted', async () => {
    const store = await (await releases())(personal)
    await store.append([visit, visit])
    await store.project(customer).upTo()
    await store.retention.set({ name, match: { entity: 'a' }, maxCount: 1 })
    await store.compact()
    await store.append(shipped('a'))
    expect(await store.erase('a')).toEqual(erasure(1))
  })

  test('is reported if the program has saved it from encrypted events, until it is removed', async () => {
    const store = await (await releases())(personal)
    await store.append({ ...visit, entity: 'b' })
    await store.snapshots.save('b', { name, revision, version: 0, state: {} })
    await store.append([shipped('a'), shipped('b')])
    await save(store)
    expect(await store.erase('b')).toEqual(erasure(1))
    expect(await store.erase('a')).toEqual(erasure(1, 'savedStates'))
    await store.snapshots.delete('a')
    await store.compact()
    expect(await store.erase('a')).toEqual(erasure(0))
  })

  test('is reported if those encrypted events have expired, until it is corrected', async () => {
    const store = await (await releases())(personal)
    await store.append([shipped('a'), visit])
    await expire(store)
    expect(await store.erase('a')).toEqual(erasure(1, 'savedStates'))
    await store.redact('a', { partial: true })
    expect(await store.erase('a')).toEqual(erasure(0, 'savedStates'))
    await store.snapshots.save('a', { name, revision, version: 1, state: {} })
    await store.compact()
    expect(await store.erase('a')).toEqual(erasure(0))
  })

  test('is reported if this runtime cannot tell whether it has purged plaintext', async () => {
    const open = await releases()
    await (await open()).append(shipped('a'))
    const store = await open(personal)
    await store.append(shipped('a'))
    // This is a head of two bytes in a later version of V8's format.
    const foreign = Uint8Array.of(2, 0, 0, 0, 0xff, 0x7f, 0xff, 0x7f)
    await contextOf(store, 'test').state.set('snapshot', keyOfEntity('a', name), foreign, -1)
    await store.redact({ entity: 'a' }, { upTo: 0 })
    await store.compact()
    for (const keys of [1, 0])
      expect(await store.erase('a')).toEqual(erasure(keys, 'unreadableStates'))
  })
})

describe('a bucket', { tags: 'slow' }, () => {
  allowWarnings('BUCKET_FAILING')
  const bucketIn = (folder: string) => ({ url: pathToFileURL(join(folder, 'bucket')).href })

  async function withPlaintext() {
    const [folder, open] = [temporaryFolder(), await releases()]
    await (await open(undefined, { bucket: bucketIn(folder) })).append(shipped('a'))
    const purge = async (store: Store, purgeBucket: boolean) => {
      await store.append(shipped('a'))
      await store.redact('a', { upTo: 0 })
      await store.compact({ purgeBucket })
    }
    return { folder, open, purge }
  }

  test('that a compaction has left out is reported until it is purged', async () => {
    const { folder, open, purge } = await withPlaintext()
    const detached = await open(BY_FIELD, { bucket: false })
    await purge(detached, true)
    expect(await detached.erase('a')).toEqual(erasure(1, 'bucket'))
    const store = await open(BY_FIELD, { bucket: bucketIn(folder) })
    await expect.poll(() => store.erase('a'), { timeout: 20_000 }).toEqual(erasure(0))
    await store.compact()
    expect(await store.erase('a')).toEqual(erasure(0))
  })

  test('whose purge of plaintext is deferred is reported', async () => {
    const { folder, open, purge } = await withPlaintext()
    const deferring = await open(BY_FIELD, { bucket: bucketIn(folder) })
    await purge(deferring, false)
    const until = expect.any(Date)
    for (const keys of [1, 0])
      expect(await deferring.erase('a')).toEqual({ ...erasure(keys, 'bucket'), until })
    const store = await open(BY_FIELD, { bucket: bucketIn(folder) })
    await store.upload()
    expect(await store.erase('a')).toEqual({ ...erasure(0, 'bucket'), until })
    await store.compact({ purgeBucket: true })
    expect(await store.erase('a')).toEqual(erasure(0))
  })

  test('is reported until a time that later deletions do not postpone', async () => {
    const { folder, open, purge } = await withPlaintext()
    const store = await open(BY_FIELD, { bucket: bucketIn(folder) })
    await purge(store, false)
    const { until } = await store.erase('a')
    expect(Math.round((Number(until) - Date.now()) / 86_400_000)).toBe(8)
    await store.append([shipped('b'), shipped('c')])
    await store.delete('c')
    expect(Number((await store.compact()).bucketUntil)).toBeGreaterThan(Number(until))
    for (const subject of ['a', 'b']) expect(await store.erase(subject)).toMatchObject({ until })
  })

  const WAITING = { ...erasure(0, 'bucket'), until: expect.any(Date) }
  const state = { address: 'Lane 1' }

  testOfWriter(
    'is reported until its restore points are really gone, whatever the clock says',
    async () => {
      const { folder, open, purge } = await withPlaintext()
      const withHistory = (historyMs: number) =>
        open(BY_FIELD, { bucket: { ...bucketIn(folder), historyMs } })
      const first = await withHistory(86_400_000)
      await purge(first, false)
      await first.erase('a')
      // This is what a writer finds that was stopped for a month after the erasure.
      const { state: log } = embeddedContextOf(first)
      const monthAgo = Buffer.from(String(Date.now() - 30 * 86_400_000))
      const noteAll = async (to: typeof log, value: Uint8Array) => {
        for await (const page of to.list('node', 'erasure/'))
          for (const { name } of page) await to.set('node', name, value, -1)
      }
      const bucket = bucketBackup(embeddedContextOf(first))
      vi.spyOn(bucket as { keptSince: unknown }, 'keptSince', 'get').mockReturnValue(1)
      await noteAll(log, monthAgo)
      const waiting = await first.erase('a')
      expect(waiting).toEqual(WAITING)
      expect(Number(waiting.until)).toBeGreaterThan(Date.now())
      await noteAll(log, Buffer.from(String(Date.now())))
      expect(await (await withHistory(30 * 86_400_000)).erase('a')).toEqual(WAITING)

      // A later deletion that is not compacted keeps the bucket's purge outstanding.
      const short = await withHistory(0)
      await short.append(shipped('b'))
      await short.compact()
      await short.delete('b')
      await expect.poll(() => short.erase('a'), { timeout: 20_000 }).toEqual(erasure(0))
      const later = await withHistory(86_400_000)
      await later.upload()
      expect(await later.erase('a')).toEqual(erasure(0))
    },
  )

  test.each<[string, (store: Store) => Promise<unknown>]>([
    ['deleted', (store) => store.snapshots.delete('a')],
    ['purged with its entity', (store) => store.delete('a')],
    [
      'saved again without the data',
      async (store) => {
        await store.delete({ entity: 'a', fact })
        await store.snapshots.save('a', { version: 1, state: {} })
      },
    ],
  ])("is reported while it has the program's snapshot that was %s", async (_, remove) => {
    const bucket = bucketIn(temporaryFolder())
    const store = await (await releases())(BY_ENTITY, { bucket })
    await store.append([shipped('a'), { entity: 'a', fact: 'visited' }, shipped('b')])
    await store.snapshots.save('a', { version: 1, state })
    await store.upload()
    await remove(store)
    await store.compact()
    expect(await store.erase('b')).toEqual(erasure(1))
    expect(await store.erase('a')).toEqual({ ...WAITING, keys: 1 })
    await store.compact({ purgeBucket: true })
    expect(await store.erase('a')).toEqual(erasure(0))
  })

  test.each([
    ['a subject in the entity', BY_ENTITY],
    ['a subject in a field', BY_FIELD],
    ['an undeclared fact', { other: { subject: 'entity' } }],
  ])('is reported while it has expired plaintext of %s', async (_, personal) => {
    const { folder, open } = await withPlaintext()
    const bucket = bucketIn(folder)
    const store = await open(personal, { bucket })
    await store.upload()
    const asOf = new Date()
    await store.append(shipped('a'))
    const rule = { name: 'old', match: { fact }, maxAgeMs: 1 }
    await expect.poll(() => store.retention.set(rule).then(() => store.all().count())).toBe(0)
    await store.compact()
    const erase = () => store.erase('a', { allowUnknown: true })
    await erase()
    expect(await erase()).toEqual(WAITING)
    const restored = join(folder, 'restored')
    await Store.restore(bucket, restored, { asOf })
    expect(filesWith(restored, 'Lane 1')).not.toEqual([])
    await store.compact({ purgeBucket: true })
    expect(await erase()).toEqual(erasure(0))
    await expect(Store.restore(bucket, join(folder, 'again'), { asOf })).rejects.toThrow()
  })

  test('of the vault is reported while it has the key', async () => {
    const folder = temporaryFolder()
    const eraseWith = async (options: object) => {
      await using vault = await openStore(join(folder, 'vault'), options)
      const encryption = { keys, vault, personal: BY_ENTITY }
      await using store = await openStore(join(folder, 'store'), { encryption } as never)
      if ((await store.head()) < 0) return await store.append([shipped('a'), shipped('b')])
      return await store.erase('a')
    }
    await eraseWith({ bucket: bucketIn(folder) })
    expect(await eraseWith({ bucket: false })).toEqual(erasure(1, 'bucket'))
    expect(await eraseWith({ bucket: bucketIn(folder) })).toEqual(erasure(0))
  })
})

test("a consumer's plaintext error and its dead letter are reasons", async () => {
  const open = await releases()
  await (await open({})).append({ ...shipped('a'), encrypt: { subject: 'a' } })
  const keyless = await open()
  await keyless.consumers.create('mailer', {}, { from: 'start' })
  const [{ lease = '' } = {}] = await keyless.consumers.receive('mailer')
  await keyless.consumers.settle('mailer', { park: [lease], error: 'Lane 1' })
  await expect.poll(() => keyless.consumers.parked('mailer').toArray()).toHaveLength(1)
  const store = await open(BY_ENTITY)
  expect(await store.erase('a', { append: { entity: 'a', fact: 'erased' } })).toMatchObject(
    erasure(1, 'errorMessages', 'deadLetters'),
  )
})

test('a read-only store cannot complete an erasure', async () => {
  const open = await releases()
  await (await open(BY_ENTITY)).append(shipped('a'))
  const reader = await open(BY_ENTITY, { readOnly: true, durability: undefined })
  expect(await reader.erase('a')).toEqual(erasure(1, 'unrecorded'))
  expect(await (await open(BY_ENTITY)).erase('a')).toEqual(erasure(0))
})

test('a redaction by id reaches its own event, in any order', async () => {
  const store = await (await releases())()
  await store.append(Array.from({ length: 4 }, () => shipped('a')))
  const ids = (await store.all().toArray()).map(({ id }) => id)
  const { id: deletion } = await store.delete({ entity: 'a', id: ids[1] as string })
  for (const nth of [3, 0, 1])
    await store.redact({ entity: 'a', id: ids[nth] as string }, { members: ['address'] })
  await store.undelete(deletion as string)
  const redacted = (await store.all().toArray()).map((event) => event.redacted)
  expect(redacted).toEqual([true, true, false, true])
})

test('a searchable list is refused before it is hashed, unless its values repeat', async () => {
  const store = await (await releases())({ shipped: { subject: 'entity', searchable: ['to'] } })
  const append = (to: number[]) => store.append({ entity: 'a', fact, payload: { to } })
  using entryOf = vi.spyOn(BlindIndexSearch.prototype, 'entryOf')
  await expect(append([...Array(64).keys()])).rejects.toMatchObject({ code: 'ERR_LIMIT_EXCEEDED' })
  expect(entryOf).not.toHaveBeenCalled()
  await append(Array(1000).fill(7))
  expect(entryOf).toHaveBeenCalledOnce()
  await append([...Array(63).keys()])
})
