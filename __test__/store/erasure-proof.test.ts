// `complete` in the result of `erase()` is true only if nothing is left, and each reason goes once its advice is followed.
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { describe, expect, test, vi } from 'vitest'
import type { Fold, Store } from '../../index.js'
import { NOTE_BUCKET_DEADLINE } from '../../src/features/encryption/expiring-copies.js'
import { BlindIndexSearch } from '../../src/features/encryption/search.js'
import { keyOfEntity } from '../../src/log/state/saved-states.js'
import { contextOf } from '../../src/store.js'
import { erasure, keys, releases } from '../helpers/encryption.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'

allowWarnings('TETRALOG_STILL_READABLE')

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
    const upcast = ({ payload }: { payload: typeof OLD.payload }) => ({
      customer: payload?.customerId,
      ...payload,
    })
    const store = await open(BY_FIELD, { upcast })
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
    allowWarnings('TETRALOG_STATE_UNREADABLE')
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
  allowWarnings('TETRALOG_BUCKET')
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
    const { writer } = contextOf(store, 'test')
    // A writer that has only just started may not have collected the expired restore points.
    const note = (until: number) => writer.call(NOTE_BUCKET_DEADLINE, { of: ['past'], until })
    await note(1)
    expect(await note(Number(until))).toBeGreaterThan(Date.now())
    const { call } = writer
    vi.spyOn(writer, 'call').mockImplementation((declared, ...rest) =>
      declared.name === NOTE_BUCKET_DEADLINE.name ? Promise.resolve(0) : call(declared, ...rest),
    )
    expect(await store.erase('a')).toEqual(erasure(0))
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
  allowWarnings('TETRALOG_VAULT')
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
