// For any events, renames and filter, the filter is refused, or selects what filtering by hand selects. That also holds
// in a program that knows the renames only from the store's record.
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import type { Filter, RecordedEvent, Store, StoreOptions } from '../../index.js'
import { cases, SCALE } from '../helpers/seeded.js'
import { openStore, positions, temporaryFolder } from '../helpers/stores.js'

type Fields = Record<string, unknown>

/** Mostly picks one of the first values. The others are those that a filter must refuse or take literally. */
const mostly = <T>(usual: fc.Arbitrary<T>, ...rare: T[]) =>
  fc.oneof({ weight: 14, arbitrary: usual }, fc.constantFrom(...rare))

const NAMES = ['a', 'b', 'c', 'd']
const name = fc.constantFrom(...NAMES)
const fact = fc.constantFrom('f', 'g')
const scalar = mostly<unknown>(fc.constantFrom(1, 2), null, '1')
const inner = fc.record({ a: scalar })
const value = fc.oneof({ weight: 4, arbitrary: scalar }, inner, fc.array(inner, { maxLength: 2 }))
const fields = fc.dictionary(mostly(name, 'a.a', '$gt', 'w'), value, {
  minKeys: 1,
  noNullPrototype: true,
})
const event = fc.record({
  entity: fc.constantFrom('u:1', 'u:2', 'v'),
  fact,
  tags: fc.subarray(['s', 't']),
  payload: fc.oneof({ weight: 9, arbitrary: fields }, fc.array(fields, { maxLength: 2 })),
})
const renames = fc
  .tuple(fc.shuffledSubarray(NAMES, { minLength: 4 }), fc.nat(3))
  .map(([[a = '', b = '', c = '', d = ''], shape]): Record<string, string[]> => {
    if (shape === 0) return {}
    return shape === 3 ? { [a]: [b], [c]: [d] } : { [a]: [b, c].slice(0, shape) }
  })
const wanted = mostly<unknown>(fc.oneof({ weight: 3, arbitrary: scalar }, inner), [1, 2], [], {
  $gt: 1,
})
const filter = fc.record(
  {
    entity: mostly<unknown>(fc.constantFrom('u:1', { prefix: 'u:' }), 'u:*', { exact: 'u:*' }),
    fact: mostly<unknown>(fc.oneof(fact, fc.constant({ glob: '?' })), 'f*'),
    tags: mostly<unknown>(fc.constant({ any: ['s', 't'] }), { all: ['s'] }, { all: [] }),
    payload: fc.dictionary(mostly(name, 'a.a', 'a\\.a', '\\$gt', 'w'), wanted, {
      minKeys: 1,
      maxKeys: 2,
      noNullPrototype: true,
    }),
  },
  { requiredKeys: ['payload'], noNullPrototype: true },
)

const isObject = (one: unknown): one is Fields => typeof one === 'object' && one !== null

function renamedByHand(payload: unknown, former: Record<string, string[]>): unknown {
  if (Array.isArray(payload)) return payload.map((item) => renamedByHand(item, former))
  const result = { ...(payload as Fields) }
  for (const [field, names] of Object.entries(former)) {
    const stored = [field, ...names].find((one) => one in result)
    if (stored !== undefined) result[field] = result[stored]
    for (const one of names) delete result[one]
  }
  return result
}

function aliasedByHand(payload: unknown, former: Record<string, string[]>): unknown {
  if (Array.isArray(payload)) return payload.map((item) => aliasedByHand(item, former))
  const [stored, aliases] = [payload as Fields, {} as Fields]
  for (const names of Object.entries(former).map((one) => one.flat())) {
    const first = names.find((one) => one in stored)
    if (first !== undefined) for (const one of names) aliases[one] = stored[first]
  }
  return { ...aliases, ...stored }
}

function hasFields(stored: unknown, match: Fields): boolean {
  if (Array.isArray(stored)) return stored.some((item) => hasFields(item, match))
  if (!isObject(stored)) return false
  return Object.entries(match).every(([key, one]) => {
    // A key means what it appears to mean, so a dot is a path, and an operator compares.
    if (key === 'a.a') return hasFields(stored, { a: { a: one } })
    const member = stored[key.replace('\\', '')]
    if (Array.isArray(one)) return one.includes(member)
    if (!isObject(one)) return member === one
    return '$gt' in one ? Number(member) > Number(one.$gt) : hasFields(member, one)
  })
}

function isMatch(event: RecordedEvent, { entity, fact, tags, payload }: Fields): boolean {
  const { prefix, exact = entity ?? event.entity } = Object(entity)
  const { any = event.tags, all = [] } = Object(tags) as Record<string, string[]>
  const hasTag = (tag: string) => event.tags.includes(tag)
  return (
    (prefix === undefined ? event.entity === exact : event.entity.startsWith(prefix)) &&
    (typeof fact !== 'string' || event.fact === fact) &&
    (any === event.tags || any.some(hasTag)) &&
    all.every(hasTag) &&
    hasFields(event.payload, payload as Fields)
  )
}

const END = { entity: 'end', fact: 'end' }

/** Each way returns the positions that the filter selects. The deletion comes last. */
const WAYS: Record<string, (store: Store, match: Filter, count: number) => Promise<number[]>> = {
  query: async (store, match) => positions(await store.query(match).toArray()),
  async subscription(store, match) {
    const found: number[] = []
    for await (const { fact, position } of store.subscribe([match, END])) {
      if (fact === END.fact) break
      found.push(position)
    }
    return found
  },
  async deletion(store, match, count) {
    await store.delete(match)
    const left = positions(await store.all().toArray())
    return [...Array(count).keys()].filter((position) => !left.includes(position))
  },
}

test.each([true, false])(
  'a filter is refused, or selects what a program reads (own options: %s)',
  { timeout: 120_000 * SCALE },
  async (isOwn) => {
    let matching = 0
    const property = fc.property(
      fc.array(event, { minLength: 8, maxLength: 16 }),
      fc.record({ f: renames, g: renames }),
      fc.array(filter, { minLength: 6, maxLength: 6 }),
      fc.boolean(),
      async (events, formerly, filters, hasIndex) => {
        const upcast: StoreOptions['upcast'] = {
          writes: { g: ['w'] },
          apply: ({ fact, payload }) =>
            fact === 'g' && !Array.isArray(payload) ? { w: 1, ...Object(payload) } : undefined,
        }
        const [path, durability] = [temporaryFolder(), 'none'] as const
        const earlier = await openStore(path, { durability })
        await earlier.append([...events, END])
        await earlier.close()
        const first = await openStore(path, { durability, formerly, upcast })
        if (!isOwn) await first.close()
        await using store = isOwn ? first : await openStore(path, { durability })
        if (hasIndex) await store.indexes.create({ name: 'a', on: 'payload.a' })
        expect((await store.all().toArray()).slice(0, -1).map(({ payload }) => payload)).toEqual(
          events.map(({ fact, payload }) => {
            if (!isOwn) return aliasedByHand(payload, formerly[fact as 'f' | 'g'])
            const read = renamedByHand(payload, formerly[fact as 'f' | 'g'])
            return upcast.apply({ fact, payload: read } as RecordedEvent) ?? read
          }),
        )
        for (const given of filters) {
          const match = given as Filter
          const visible = await store.all().toArray()
          const byHand = positions(visible.filter((one) => isMatch(one, given)))
          const codeOf = (call: () => Promise<unknown>) =>
            (async () => call())().then(
              () => undefined,
              ({ code }) => code,
            )
          const condition = (after: number) =>
            codeOf(() => store.append([], { unless: { match, after } }))
          if ((await condition(-1)) === 'ERR_INVALID_ARGUMENT') {
            for (const way of Object.values(WAYS))
              expect(await codeOf(() => way(store, match, 0))).toBe('ERR_INVALID_ARGUMENT')
            continue
          }
          const newest = byHand.at(-1) ?? -1
          expect(await condition(newest)).toBeUndefined()
          if (newest >= 0) expect(await condition(newest - 1)).toBe('ERR_CONDITION_FAILED')
          for (const [name, way] of Object.entries(WAYS)) {
            const found = await way(store, match, events.length)
            expect(
              found.filter((one) => positions(visible).includes(one)),
              name,
            ).toEqual(byHand)
          }
          matching += Number(byHand.length > 0)
        }
      },
    )
    await fc.assert(property, cases(80))
    expect(matching).toBeGreaterThan(20)
  },
)
