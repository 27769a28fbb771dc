import { AsyncLocalStorage } from 'node:async_hooks'
import { describe, expect, test } from 'vitest'
import { clock, type Store } from '../../index.js'
import { rejected, rejectedArgument } from '../helpers/refusals.js'
import {
  eventsOf,
  facts,
  memoryStore,
  onEachBackend,
  openStore,
  positions,
  temporaryFolder,
  testWithFiles,
} from '../helpers/stores.js'
import { uncheckedJson } from '../helpers/unreadable.js'

const MIB = 1024 * 1024

onEachBackend((make) => {
  describe('an append', () => {
    test('reads its events in the async context of its call, for any number of events', async () => {
      const store = await make()
      const context = new AsyncLocalStorage<string>()
      const payload = { toJSON: () => context.getStore() }
      const append = (entity: string) =>
        context.run(entity, async () => {
          await store.append(Array.from({ length: 5000 }, () => ({ entity, fact: 'f', payload })))
          return context.getStore()
        })
      expect(await Promise.all([append('a'), append('b')])).toEqual(['a', 'b'])
      for (const event of await store.all().toArray()) expect(event.payload).toBe(event.entity)
    })

    test('gives positions and versions from 0, without gaps', async () => {
      const store = await make()
      expect(await store.append({ entity: 'a', fact: 'f' })).toEqual({
        position: 0,
        lastPosition: 0,
        version: 0,
        lastVersion: 0,
        count: 1,
        duplicate: false,
        versions: new Map([['a', 0]]),
      })
      expect(await store.append([...eventsOf('a', 2), ...eventsOf('b', 1)])).toEqual({
        position: 1,
        lastPosition: 3,
        version: 1,
        lastVersion: 0,
        count: 3,
        duplicate: false,
        versions: new Map([
          ['a', 2],
          ['b', 0],
        ]),
      })
      expect(positions(await store.all().toArray())).toEqual([0, 1, 2, 3])
      expect(await store.head()).toBe(3)
    })

    test('is all or nothing, over several entities too', async () => {
      const store = await make()
      await store.append(eventsOf('b', 1))
      await rejected(
        () =>
          store.append([
            { entity: 'a', fact: 'f' },
            { entity: 'b', fact: 'f', expect: 'none' },
          ]),
        'ERR_WRONG_EXPECTED_VERSION',
        { entity: 'b', expected: 'none', actual: 0, index: 1 },
      )
      expect(await store.version('a')).toBe(-1)
      expect(await store.head()).toBe(0)
    })

    testWithFiles('of no events writes nothing, and still checks its condition', async () => {
      const store = await make()
      const empty = {
        position: -1,
        lastPosition: -1,
        version: -1,
        lastVersion: -1,
        count: 0,
        duplicate: false,
        versions: new Map(),
      }
      expect(await store.append([])).toEqual(empty)
      expect(store.appendSync([])).toEqual(empty)
      await store.append({ entity: 'a', fact: 'f' })
      await rejected(
        () => store.append([], { unless: { match: { entity: 'a' } } }),
        'ERR_CONDITION_FAILED',
        { position: 0, index: 0 },
      )
      await rejected(
        () => store.append([], { expect: { a: 'none' } }),
        'ERR_WRONG_EXPECTED_VERSION',
      )
      expect(await store.head()).toBe(0)
    })

    test('settles in the order of the calls, refused ones among them', async () => {
      const store = await make()
      const settled: number[] = []
      const appends = Array.from({ length: 50 }, (_, i) =>
        store
          .append({ entity: 'a', fact: `f${i}` }, i % 5 === 4 ? { expect: 'none' } : undefined)
          .catch(() => {})
          .then(() => settled.push(i)),
      )
      await Promise.all(appends)
      expect(settled).toEqual(Array.from({ length: 50 }, (_, i) => i))
      expect(await store.version('a')).toBe(39)
    })

    test('has copied its events when the call returns', async () => {
      const store = await make()
      const payload = Uint8Array.of(1, 2, 3)
      const at = Uint8Array.of(5)
      const tags = ['a']
      const event = { entity: 'e', fact: 'f', payload, clock: at, tags }
      const appended = store.append(event)
      payload.fill(0)
      at[0] = 0
      tags.push('b')
      event.fact = 'other'
      await appended
      const stored = await store.event(0)
      expect(stored?.bytes()).toEqual(Uint8Array.of(1, 2, 3))
      expect(stored?.clock).toEqual(Uint8Array.of(5))
      expect(stored?.tags).toEqual(['a'])
      expect(stored?.fact).toBe('f')
    })

    testWithFiles('made synchronously goes after the earlier appends of the tick', async () => {
      const store = await make()
      const first = store.append({ entity: 'a', fact: 'one' })
      const second = store.appendSync({ entity: 'a', fact: 'two' }, { expect: 0 })
      expect(second.position).toBe(1)
      expect((await first).position).toBe(0)
      expect(facts(await store.all().toArray())).toEqual(['one', 'two'])
    })

    testWithFiles('made synchronously throws the error that refuses it', async () => {
      const store = await make()
      expect(() => store.appendSync({ entity: 'a', fact: 'f' }, { expect: 3 })).toThrow(
        expect.objectContaining({ code: 'ERR_WRONG_EXPECTED_VERSION', actual: -1, expected: 3 }),
      )
      expect(await store.head()).toBe(-1)
    })

    test('is visible once it has resolved, and never before', async () => {
      const store = await make()
      for (let i = 0; i < 20; i++) {
        const { position } = await store.append({ entity: `e${i}`, fact: 'f' })
        expect((await store.event(position))?.entity).toBe(`e${i}`)
        expect((await store.latest(`e${i}`))?.position).toBe(position)
      }
    })

    test('may be stricter than the store, and not weaker', async () => {
      const strict = await openStore(temporaryFolder())
      await rejected(
        () => strict.append({ entity: 'a', fact: 'f' }, { durability: 'none' }),
        'ERR_INVALID_ARGUMENT',
      )
      expect(await strict.head()).toBe(-1)
      const weak = await openStore(temporaryFolder(), { durability: 'none' })
      await weak.append({ entity: 'a', fact: 'f' }, { durability: 'sync' })
      expect((await weak.stats()).syncedPosition).toBe(0)
    })
  })

  describe('values', () => {
    async function roundTrip(store: Store, event: object) {
      const { position } = await store.append({ entity: 'e', fact: 'f', ...event })
      return (await store.event(position)) as NonNullable<Awaited<ReturnType<Store['event']>>>
    }

    test('are read as they were appended', async () => {
      const store = await make()
      for (const value of [
        'text',
        '',
        'ü😀\ufeff',
        null,
        0,
        -1.5,
        true,
        [],
        {},
        { a: [1, { b: null }], ü: '\u2028' },
        'x'.repeat(100_000),
        Array.from({ length: 1000 }, (_, i) => i),
      ]) {
        const event = await roundTrip(store, { payload: value, metadata: value })
        expect(event.payload).toEqual(value)
        expect(event.metadata).toEqual(value)
      }
      for (const bytes of [new Uint8Array(0), Uint8Array.of(0, 255), Buffer.from('x')]) {
        const event = await roundTrip(store, { payload: bytes, metadata: bytes })
        expect(event.payload).toEqual(new Uint8Array(bytes))
        expect(event.metadata).toEqual(new Uint8Array(bytes))
        expect(event.contentType).toBe('application/octet-stream')
      }
      const nothing = await roundTrip(store, {})
      expect(nothing.payload).toBeUndefined()
      expect(nothing.metadata).toBeUndefined()
      expect(nothing.contentType).toBe('')
    })

    test('in their coordinates are kept as they are, never normalised', async () => {
      const store = await make()
      const composed = '\u00fc'
      const decomposed = 'u\u0308'
      await store.append({ entity: composed, fact: composed, scope: composed })
      await store.append({ entity: decomposed, fact: decomposed, scope: decomposed })
      expect((await store.latest(composed))?.position).toBe(0)
      expect((await store.latest(decomposed))?.position).toBe(1)
      expect(await store.query({ fact: decomposed }).count()).toBe(1)
    })

    test('as tags are a set, sorted bytewise', async () => {
      const store = await make()
      const event = await roundTrip(store, { tags: ['b', 'ä', 'a', 'b', 'Z'] })
      expect(event.tags).toEqual(['Z', 'a', 'b', 'ä'])
    })

    test('as clocks are kept; left out, they are made, each above the one before it', async () => {
      const store = await make()
      expect((await roundTrip(store, { clock: new Uint8Array(0) })).clock).toEqual(
        new Uint8Array(0),
      )
      expect((await roundTrip(store, { clock: new Uint8Array(64).fill(1) })).clock).toHaveLength(64)
      const date = new Date('2026-11-21T10:00:00.123Z')
      expect(clock.toDate((await roundTrip(store, { clock: date })).clock)).toEqual(date)
      const before = Date.now()
      await store.append(eventsOf('made', 100))
      const made = (await store.stream('made').toArray()).map((event) => clock.toNs(event.clock))
      for (const [i, ns] of made.entries())
        if (i > 0) expect(ns).toBeGreaterThan(made[i - 1] as bigint)
      expect(Number((made[0] as bigint) / 1_000_000n)).toBeGreaterThanOrEqual(before - 1)
    })

    test('of another content type are bytes, and a wrong content type fails the read', async () => {
      const store = await make()
      const png = await roundTrip(store, { payload: Uint8Array.of(1), contentType: 'image/png' })
      expect(png.payload).toEqual(Uint8Array.of(1))
      const wrong = await roundTrip(store, uncheckedJson('{'))
      expect(() => wrong.payload).toThrow(
        expect.objectContaining({ code: 'ERR_PAYLOAD_DECODE', position: wrong.position }),
      )
      expect(wrong.bytes()).toEqual(Uint8Array.of(0x7b))
      expect(wrong.text()).toBe('{')
    })

    test('recorded by one append have one recorded time, never earlier than before', async () => {
      const store = await make()
      const before = Date.now() - 1
      for (let i = 0; i < 5; i++) await store.append(eventsOf('a', 3))
      const times = (await store.all().toArray()).map(({ recordedAtUs }) => recordedAtUs)
      expect([...times].sort((a, b) => a - b)).toEqual(times)
      for (let i = 0; i < 5; i++) expect(new Set(times.slice(i * 3, i * 3 + 3)).size).toBe(1)
      expect((await store.event(0))?.recordedAt.getTime()).toBeGreaterThanOrEqual(before)
    })
  })

  describe('limits', () => {
    const limit = (store: Store, event: object, argument: string, most: number, actual: number) =>
      rejected(() => store.append({ entity: 'e', fact: 'f', ...event }), 'ERR_LIMIT_EXCEEDED', {
        argument: `events[0].${argument}`,
        limit: most,
        actual,
      })

    test('of names are in bytes, and a name with one byte more is refused', async () => {
      const store = await make()
      for (const [field, most] of [
        ['entity', 1024],
        ['fact', 256],
        ['scope', 1024],
      ] as const) {
        const widest = 'ü'.repeat(most / 2)
        await store.append({ entity: 'e', fact: 'f', [field]: widest })
        await limit(store, { [field]: `${widest}x` }, field, most, most + 1)
      }
      expect(await store.head()).toBe(2)
    })

    test('of clocks, tags and content types', async () => {
      const store = await make()
      await store.append({ entity: 'e', fact: 'f', clock: new Uint8Array(64) })
      await limit(store, { clock: new Uint8Array(65) }, 'clock', 64, 65)
      const tags = Array.from({ length: 64 }, (_, i) => `t${i}`.padEnd(256, 'x'))
      await store.append({ entity: 'e', fact: 'f', tags })
      await limit(store, { tags: [...tags, 'one more'] }, 'tags', 64, 65)
      await limit(store, { tags: ['x'.repeat(257)] }, 'tags[0]', 256, 257)
      const contentType = 'x/'.padEnd(256, 'y')
      await store.append({ entity: 'e', fact: 'f', contentType, payload: new Uint8Array(1) })
      await limit(
        store,
        { contentType: `${contentType}y`, payload: new Uint8Array(1) },
        'contentType',
        256,
        257,
      )
      expect(await store.head()).toBe(2)
    })

    test('of payloads are 16 MiB by default', async () => {
      const store = await make()
      await store.append({ entity: 'e', fact: 'f', payload: new Uint8Array(16 * MIB) })
      await limit(
        store,
        { payload: new Uint8Array(16 * MIB + 1) },
        'payload',
        16 * MIB,
        16 * MIB + 1,
      )
      expect((await store.latest('e'))?.bytes()).toHaveLength(16 * MIB)
      expect(await store.head()).toBe(0)
    })

    test('of an append: 65,536 events', async () => {
      const store = await make()
      const receipt = await store.append(eventsOf('e', 65_536))
      expect(receipt.lastVersion).toBe(65_535)
      await rejected(() => store.append(eventsOf('e', 65_537)), 'ERR_LIMIT_EXCEEDED', {
        argument: 'events',
        limit: 65_536,
        actual: 65_537,
      })
    })

    test('of an append: 64 MiB', { tags: 'slow' }, async () => {
      const store = await make()
      const payload = new Uint8Array(15 * MIB)
      const five = Array.from({ length: 5 }, () => ({ entity: 'e', fact: 'f', payload }))
      await rejected(() => store.append(five), 'ERR_LIMIT_EXCEEDED')
      expect(await store.head()).toBe(-1)
      await store.append(five.slice(1))
      expect(await store.head()).toBe(3)
    })
  })

  describe('names that are refused', () => {
    const bad = (store: Store, event: object, argument: string) =>
      rejectedArgument(
        () => store.append({ entity: 'e', fact: 'f', ...event }),
        `events[0].${argument}`,
      )

    test('are empty, have a NUL, or end in *', async () => {
      const store = await make()
      await bad(store, { entity: '' }, 'entity')
      await bad(store, { fact: '' }, 'fact')
      await bad(store, { tags: [''] }, 'tags[0]')
      for (const field of ['entity', 'fact', 'scope']) await bad(store, { [field]: 'a\0b' }, field)
      await bad(store, { entity: 'user:*' }, 'entity')
      await bad(store, { scope: 'org/*' }, 'scope')
      expect(await store.head()).toBe(-1)
      await store.append({ entity: 'a*b', fact: '*', scope: '//a//b/' })
      expect((await store.latest('a*b'))?.scope).toBe('//a//b/')
    })
  })
})

test('payloads over a smaller limit are refused, and stored ones stay readable', async () => {
  const folder = temporaryFolder()
  const large = await openStore(folder)
  await large.append({ entity: 'e', fact: 'f', payload: new Uint8Array(1000) })
  await large.close()
  const small = await openStore(folder, { maxPayloadBytes: 10 })
  expect((await small.latest('e'))?.bytes()).toHaveLength(1000)
  await rejected(
    () => small.append({ entity: 'e', fact: 'f', payload: new Uint8Array(11) }),
    'ERR_LIMIT_EXCEEDED',
    { argument: 'events[0].payload', limit: 10, actual: 11 },
  )
  const memory = await memoryStore({ maxPayloadBytes: 10 })
  await rejected(
    () => memory.append({ entity: 'e', fact: 'f', payload: 'x'.repeat(11) }),
    'ERR_LIMIT_EXCEEDED',
  )
})

test('large appends are whole and in order, also when the store is synced or closed after them', async () => {
  const folder = temporaryFolder()
  const many = Array.from({ length: 20_000 }, (_, i) => ({
    entity: `m${i % 7}`,
    fact: 'f',
    payload: i,
  }))
  const bytes = new Uint8Array(5 * MIB).map((_, i) => i % 251)
  const store = await openStore(folder)
  const receipts = [
    store.append(many),
    store.append({ entity: 'between', fact: 'f' }),
    store.append({ entity: 'large', fact: 'f', payload: bytes }),
  ]
  await store.sync()
  expect(await store.head()).toBe(20_001)
  const last = store.append(many, { expect: { large: 0, none: 'none' } })
  await store.close()
  expect((await Promise.all(receipts)).map(({ position }) => position)).toEqual([0, 20_000, 20_001])
  expect(await last).toMatchObject({ position: 20_002, lastPosition: 40_001 })
  const again = await openStore(folder)
  expect(await again.stream('m3').count()).toBe(2 * Math.ceil((20_000 - 3) / 7))
  expect(Buffer.compare((await again.latest('large'))?.payload as Uint8Array, bytes)).toBe(0)
  expect((await again.latest('m6'))?.payload).toBe(19_998)
})

test('an append is refused, and not written, if more bytes wait than allowed', async () => {
  const store = await openStore(temporaryFolder(), { maxInFlightBytes: MIB })
  const payload = new Uint8Array(600_000)
  const results = await Promise.allSettled(
    Array.from({ length: 5 }, () => store.append({ entity: 'e', fact: 'f', payload })),
  )
  const refused = results.filter(({ status }) => status === 'rejected') as PromiseRejectedResult[]
  expect(refused.length).toBeGreaterThan(0)
  for (const { reason } of refused)
    expect(reason).toMatchObject({ code: 'ERR_OVERLOADED', written: false })
  expect(await store.version('e')).toBe(results.length - refused.length - 1)
  await store.append({ entity: 'e', fact: 'f', payload })
})
