// Declared indexes as an application sees them. index-files.test.ts is about their files.
import { randomUUID } from 'node:crypto'
import { describe, expect, test, vi } from 'vitest'
import type { Filter, Store } from '../../index.js'
import {
  appendOrders,
  CUSTOMER,
  expectIndexed,
  ofCustomer,
  SMALL_SEGMENTS,
} from '../helpers/indexes.js'
import { rejected, rejectedArgument } from '../helpers/refusals.js'
import {
  memoryStore,
  onEachBackend,
  openStore,
  positions,
  temporaryFolder,
  testOfWriter,
} from '../helpers/stores.js'
import { uncheckedJson } from '../helpers/unreadable.js'

vi.setConfig({ testTimeout: 120_000 })

const EVENT = { entity: 'e', fact: 'f' }
const found = async (store: Store, filter: Filter | Filter[]) =>
  positions(await store.query(filter).toArray())
const touched = async (store: Store, filter: Filter) =>
  (await store.query(filter).explain()).recordsTouched

/** Returns a store that was opened again, so that no maintenance is under way. */
async function withOrders(): Promise<Store> {
  const folder = temporaryFolder()
  const store = await openStore(folder, SMALL_SEGMENTS)
  await appendOrders(store)
  await store.close()
  return openStore(folder, SMALL_SEGMENTS)
}

describe('definitions', () => {
  test('are created, repeated, replaced, listed by name and deleted', async () => {
    const store = await withOrders()
    expect(await store.indexes.list().toArray()).toEqual([])
    await store.indexes.create({ name: 'dotted', on: ['metadata', 'a.b'], fact: ['b', 'a', 'b'] })
    await Promise.all([store.indexes.create(CUSTOMER), store.indexes.create(CUSTOMER)])
    expect(await store.indexes.list().toArray()).toEqual([
      { ...CUSTOMER, fact: undefined, position: 799, sizeBytes: expect.any(Number) },
      { name: 'dotted', on: ['metadata', 'a.b'], fact: ['a', 'b'], position: 799, sizeBytes: 0 },
    ])
    expect(await touched(store, ofCustomer(7))).toBe(8)
    await store.indexes.create({ name: 'customer', on: 'id' })
    expect(await touched(store, ofCustomer(7))).toBe(800)
    expect(await store.indexes.delete('customer')).toBe(true)
    expect(await store.indexes.delete('customer')).toBe(false)
    expect(await store.indexes.list().count()).toBe(1)
  })

  test('with bad names, paths or facts are refused', async () => {
    const { indexes } = await memoryStore()
    const bad = {
      name: [undefined, 3, '', 'x'.repeat(257), '\ud800'],
      on: [
        undefined,
        '',
        [],
        'payload',
        'payload.',
        'payload..a',
        'customer.id',
        'id.a',
        'payload.a[].b',
        'payload.*',
      ],
      fact: [[], 3],
    }
    for (const [key, values] of Object.entries(bad)) {
      for (const value of values)
        await rejectedArgument(() => indexes.create({ ...CUSTOMER, [key]: value }), `index.${key}`)
    }
    for (const path of ['.a'.repeat(101), `.${'a'.repeat(4096)}`])
      await rejected(
        () => indexes.create({ name: 'a', on: `payload${path}` }),
        'ERR_LIMIT_EXCEEDED',
      )
    await rejected(
      () => indexes.create({ ...CUSTOMER, unique: true } as never),
      'ERR_INVALID_ARGUMENT',
    )
    await rejectedArgument(() => indexes.delete(''), 'name')
    const utmost = { name: '\0/ü'.repeat(64), on: `payload${'.a'.repeat(100)}` }
    await indexes.create(utmost)
    expect(await indexes.list().toArray()).toMatchObject([utmost])
  })

  test('are at most 32, and the error says what to do', async () => {
    const { indexes } = await memoryStore()
    for (let nth = 0; nth < 32; nth++)
      await indexes.create({ name: `${nth}`, on: `payload.${nth}` })
    const error = await rejected(() => indexes.create(CUSTOMER), 'ERR_LIMIT_EXCEEDED', {
      limit: 32,
      actual: 33,
    })
    expect(error.message).toContain('delete one first')
    await indexes.create({ name: '0', on: 'id' })
    await indexes.delete('1')
    await indexes.create(CUSTOMER)
    expect(await indexes.list().count()).toBe(32)
  })

  test('create() reports its progress, and stops waiting on an abort or if the listener throws', async () => {
    const store = await withOrders()
    const [reason, stop, shares] = [new Error('enough'), new AbortController(), [] as number[]]
    await expect(
      store.indexes.create(CUSTOMER, { signal: AbortSignal.abort(reason) }),
    ).rejects.toBe(reason)
    expect(await store.indexes.list().count()).toBe(0)
    const aborting = { signal: stop.signal, onProgress: () => stop.abort(reason) }
    for (const options of [aborting, { onProgress: () => stop.signal.throwIfAborted() }])
      await expect(store.indexes.create(CUSTOMER, options)).rejects.toBe(reason)
    expect(await store.indexes.list().count()).toBe(1)
    await store.indexes.create(CUSTOMER, { onProgress: ({ share }) => shares.push(share) })
    expect(shares.at(-1)).toBe(1)
    await expectIndexed(store)
  })
})

onEachBackend((make) => {
  test('an index compares values as filters do', async () => {
    const store = await make()
    await store.indexes.create({ name: 'b', on: 'payload.a.b' })
    const spellings = new Map<number | string | boolean | null, string[]>([
      [1, ['1', '1.0', '10e-1']],
      [0, ['0', '-0', '1e-400']],
      [0.1, ['0.1', '0.100000000000000001']],
      ['1', ['"1"', '"\\u0031"']],
      ['😀', ['"😀"', '"\\ud83d\\uDE00"']],
      ['', ['""']],
      [true, ['true']],
      [false, ['false']],
      [null, ['null']],
    ])
    const matching = [
      '{"a":{"b":#}}',
      '[{"\\u0061":[3,[{"b":5},{"b":#},{"b":#}]]}]',
      '{"a":{"b":5},"a":{"b":5,"b": # }}',
    ]
    const others = ['{"a":{"b":#,"b":5}}', '{"a":{"b":[#]}}', '{"b":#}', '{"a":{"b":#}']
    for (const [b, texts] of spellings) {
      const eventsOf = (forms: string[], contentType = 'application/json') =>
        forms.flatMap((form) =>
          texts.map((text) => ({
            ...EVENT,
            ...uncheckedJson(form.replaceAll('#', text), contentType),
          })),
        )
      const [first, wanted] = [(await store.head()) + 1, eventsOf(matching)]
      await store.append([
        ...wanted,
        ...eventsOf(others),
        ...eventsOf(matching, 'application/octet-stream'),
      ])
      expect(await found(store, { payload: { a: { b } } })).toEqual(
        wanted.map((_, nth) => first + nth),
      )
    }
    expect(await touched(store, { payload: { a: { b: 2 } } })).toBe(0)
  })

  test('indexes on ids and on metadata serve lists, and narrow each other', async () => {
    const store = await make()
    await store.append(
      Array.from({ length: 20 }, (_, nth) => ({ ...EVENT, metadata: { user: nth % 4 } })),
    )
    const given = randomUUID()
    await store.append({ ...EVENT, id: given })
    await store.indexes.create({ name: 'id', on: 'id' })
    await store.indexes.create({ name: 'user', on: 'metadata.user' })
    const id = [given, (await store.event(5))?.id as string, randomUUID()]
    expect(await found(store, { id })).toEqual([5, 20])
    expect(await touched(store, { id })).toBe(2)
    expect(await touched(store, { metadata: { user: [1, 2] } })).toBe(10)
    expect(await touched(store, { id, metadata: { user: 1 } })).toBe(1)
  })

  test('an index of some facts serves only filters that name no others', async () => {
    const store = await make()
    await store.indexes.create({ ...CUSTOMER, fact: 'placed' })
    await appendOrders(store, 1, 0)
    await store.append({ entity: 'e', fact: 'paid', ...ofCustomer(7) })
    expect(await touched(store, { fact: 'placed', ...ofCustomer(7) })).toBe(1)
    for (const facts of [{}, { fact: ['placed', 'paid'] }, { fact: { glob: 'p*d' } }])
      expect(await found(store, { ...facts, ...ofCustomer(7) })).toEqual([7, 100])
  })

  test('of many appends at once with a unique value, one each is stored', async () => {
    const store = await make()
    await store.indexes.create(CUSTOMER)
    const appends = Array.from({ length: 800 }, (_, nth) => {
      const match = ofCustomer(nth % 400)
      return store.append({ ...EVENT, ...match }, { unless: { match } }).then(
        () => 'stored',
        ({ position }) => position,
      )
    })
    expect(await Promise.all(appends)).toEqual(
      appends.map((_, nth) => (nth < 400 ? 'stored' : nth - 400)),
    )
  })

  test('an index has the events that were appended beside conditions, of its facts only', async () => {
    const store = await make()
    await store.indexes.create({ ...CUSTOMER, fact: 'f' })
    const appends = Array.from({ length: 600 }, (_, nth) => {
      const content = ofCustomer(Math.floor(nth / 3))
      if (nth % 3 < 2)
        return store.append({ ...EVENT, ...content, fact: nth % 6 === 0 ? 'f' : 'g' })
      return store.append(
        { ...EVENT, ...content },
        { unless: { match: { ...content, fact: 'f' } } },
      )
    })
    const refused = (await Promise.allSettled(appends)).map(({ status }) => status === 'rejected')
    expect(refused).toEqual(appends.map((_, nth) => nth % 6 === 2))
    for (let customer = 0; customer < 200; customer += 13) {
      const filter = { ...ofCustomer(customer), fact: 'f' }
      expect([(await found(store, filter)).length, await touched(store, filter)]).toEqual([1, 1])
    }
  })
})

test('counts, subscriptions, redactions and deletions find old and new events', async () => {
  const store = await withOrders()
  await store.indexes.create(CUSTOMER)
  const seen: number[] = []
  for await (const { position } of store.subscribe(ofCustomer(7), { after: 500 })) {
    seen.push(position)
    if (position === 707) await appendOrders(store, 1)
    if (position > 707) break
  }
  expect(seen).toEqual([507, 607, 707, 807])
  expect(await store.query([ofCustomer(7), { entity: 'order:8' }]).count()).toBe(18)
  for (const hide of ['redact', 'delete'] as const) {
    const { id, events } = await store[hide](ofCustomer(7))
    expect([events, await store.query(ofCustomer(7)).count()]).toEqual([9, 0])
    await store.undelete(id)
    expect(await store.query(ofCustomer(7)).count()).toBe(9)
  }
})

testOfWriter('explain() suggests an index beyond 100,000 records, and then names it', async () => {
  const store = await memoryStore()
  const plan = async () => (await store.query(ofCustomer(7)).explain()).plan
  for (let nth = 0; nth < 20; nth++)
    await store.append(Array(5000).fill({ ...EVENT, ...ofCustomer(1) }))
  expect(await plan()).not.toContain('index')
  await store.append({ ...EVENT, ...ofCustomer(7) })
  expect(await plan()).toContain("an index on 'payload.customer.id'")
  await store.indexes.create(CUSTOMER)
  expect(await plan()).toMatch(/^a lookup in a declared index .*narrowed by the index 'customer'$/)
  // A run that was written meanwhile gets its file a moment later.
  await expect.poll(() => touched(store, ofCustomer(7)), { timeout: 20_000 }).toBe(1)
  expect(await found(store, ofCustomer(1))).toHaveLength(100_000)
})
