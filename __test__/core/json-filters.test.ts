// Filters on payloads and metadata. What matches is decided by the engine on the stored bytes, and must be what
// JavaScript decides on the values.
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import type { Filter, JsonMatch, NewEvent, Store } from '../../index.js'
import { matchesJson } from '../helpers/json-match.js'
import { rejected } from '../helpers/refusals.js'
import { cases } from '../helpers/seeded.js'
import { memoryStore, onEachBackend, positions } from '../helpers/stores.js'
import { uncheckedJson } from '../helpers/unreadable.js'

const JSON_TYPE = 'application/json'

function matchesText(text: string, wanted: JsonMatch): boolean {
  try {
    return matchesJson(JSON.parse(text), wanted)
  } catch {
    return false
  }
}

const raw = (text: string | Uint8Array, contentType = JSON_TYPE): NewEvent => ({
  entity: 'e',
  fact: 'f',
  ...uncheckedJson(text, contentType),
})

// Few keys and values, so that many of them are equal, in all ways of writing them.
const KEYS = ['"a"', '"\\u0061"', '"b"', '"__proto__"', '"toString"', '""', '"\\ud83d"', '"ü"']
const SCALARS = [
  ...['null', 'true', 'false', '0', '-0', '0.0', '1', '1.0', '10e-1', '0.1E+1', '100', '1e2'],
  ...['9007199254740992', '9007199254740993', '1e400', '4.9e-324', '1e-400', '0.1', '0.10'],
  ...['"a"', '"\\u0061"', '"A"', '""', '"\\n"', '"\\u000A"', '"😀"', '"\\ud83d\\ude00"'],
  ...['"\\ud83d"', '"\\ude00\\ud83d"', '"\\ud83d\\ud83d\\uDE00"', '"\\/"', '"\\\\"', '"ü"'],
]
// JSON.parse refuses these wherever they stand.
const BROKEN = [
  ...['', '01', '1.', '.5', '+1', '-', '1e', 'nul', 'True', 'NaN', "'a'", '"a', '"\\x"', '"\\u12"'],
  ...[
    '"\n"',
    '{"a":1,}',
    '[1,]',
    '[,1]',
    '{,}',
    '{"a"}',
    '{a:1}',
    '[1 2]',
    '[1}',
    '{"a":1]',
    '\ufeff1',
  ],
  ...['1\u00a0', '/**/1', '1 1'],
]
const space = fc.constantFrom('', '', '', ' ', '\t\r\n')

const { text } = fc.letrec<{ text: string; value: string }>((tie) => {
  const inside = fc.tuple(space, tie('value'), space).map((parts) => parts.join(''))
  const member = fc.tuple(fc.constantFrom(...KEYS), space, inside)
  const members = fc.array(
    member.map(([key, gap, value]) => `${key}${gap}:${value}`),
    { maxLength: 6, size: 'max' },
  )
  const object = members.map((all) => `{${all.join()}}`)
  return {
    text: fc.oneof({ weight: 3, arbitrary: object }, { weight: 1, arbitrary: tie('value') }),
    value: fc.oneof(
      { depthSize: 'small', withCrossShrink: true },
      { weight: 60, arbitrary: fc.constantFrom(...SCALARS) },
      { weight: 60, arbitrary: object },
      { weight: 30, arbitrary: fc.array(inside, { maxLength: 3 }).map((all) => `[${all.join()}]`) },
      { weight: 1, arbitrary: fc.constantFrom(...BROKEN) },
    ),
  }
})

const scalars = SCALARS.map((text): string | number | boolean | null => JSON.parse(text)).filter(
  (value) => typeof value !== 'number' || Math.abs(value) <= Number.MAX_SAFE_INTEGER,
)
const wanted = fc.letrec<{ members: JsonMatch }>((tie) => ({
  members: fc
    .array(
      fc.tuple(
        fc.constantFrom(...KEYS.map((key): string => JSON.parse(key))),
        fc.oneof(
          { depthSize: 'small' },
          { weight: 1, arbitrary: fc.constantFrom(...scalars) },
          { weight: 4, arbitrary: fc.subarray(scalars) },
          { weight: 2, arbitrary: tie('members') },
        ),
      ),
      { minLength: 1, maxLength: 2 },
    )
    .map((members) => Object.fromEntries(members)),
})).members

async function found(store: Store, filter: Filter): Promise<number[]> {
  return positions(await store.query(filter).toArray())
}

describe('a filter on payloads agrees with JSON.parse', () => {
  test('for any JSON, whole or broken', async () => {
    const store = await memoryStore()
    const property = fc.property(
      fc.array(text, { minLength: 1, maxLength: 30 }),
      fc.array(wanted, { minLength: 1, maxLength: 5 }),
      async (texts, all) => {
        const { position } = await store.append(texts.map((text) => raw(text)))
        for (const payload of all) {
          const expected = texts.flatMap((text, i) =>
            matchesText(text, payload) ? [position + i] : [],
          )
          const query = store.query({ payload }, { from: position })
          expect(positions(await query.toArray())).toEqual(expected)
          expect(await query.count()).toBe(expected.length)
        }
      },
    )
    await fc.assert(property, cases(300))
  })

  test('for numbers of any length', async () => {
    const store = await memoryStore()
    const digits = fc.stringMatching(/^-?[1-9][0-9]{0,25}(\.[0-9]{1,30})?(e[+-]?[0-9]{1,2})?$/)
    const property = fc.property(fc.array(digits, { minLength: 1 }), async (numbers) => {
      const { position } = await store.append(numbers.map((n) => raw(`{"n":${n}}`)))
      for (const [i, number] of numbers.entries()) {
        const n = Number.isSafeInteger(Math.trunc(+number)) ? +number : [{ rawJSON: number }]
        const filter = { payload: { n } }
        expect(positions(await store.query(filter, { from: position }).toArray())).toContain(
          position + i,
        )
      }
    })
    await fc.assert(property, cases(50))
  })

  test('for bytes that are not UTF-8, a byte-order mark, and values nested as deep as they may be', async () => {
    const store = await memoryStore()
    const deep = 1_000_000
    const nested = `{"deep":${'['.repeat(deep)}{"a":1}${']'.repeat(deep)},"a":1}`
    const within = (byte: number) =>
      raw(Buffer.concat([Buffer.from('{"a":1,"b":"'), Buffer.of(byte), Buffer.from('"}')]))
    const others = [raw(nested), raw('['.repeat(deep)), raw('\ufeff{"a":1}')]
    await store.append([within(0x41), within(0xff), ...others])
    expect(await found(store, { payload: { a: 1 } })).toEqual([0, 2])
    expect(await found(store, { payload: { deep: { a: 1 } } })).toEqual([2])
  })
})

test('only payloads that are read as JSON match', async () => {
  const store = await memoryStore()
  const types = [
    ...[
      JSON_TYPE,
      'Application/JSON; charset=utf-8',
      ' application/cloudevents+json',
      'application/json\ufeff',
    ],
    ...[
      'text/plain',
      'application/octet-stream',
      'application/jsonl',
      'json',
      'a+json2',
      'application/json\u0085',
    ],
  ]
  await store.append([
    ...types.map((type) => raw('{"a":1}', type)),
    { entity: 'e', fact: 'f' },
    { entity: 'e', fact: 'f', payload: '{"a":1}' },
  ])
  const events = await store.all().toArray()
  const json = events.filter(({ payload }) => matchesJson(payload, { a: 1 }))
  expect(positions(json)).toEqual([0, 1, 2, 3])
  expect(await found(store, { payload: { a: 1 } })).toEqual([0, 1, 2, 3])
})

onEachBackend((make) => {
  test('payloads and metadata are filtered wherever filters are taken', async () => {
    const store = await make()
    const order = (n: number): NewEvent => ({
      entity: `order:${n}`,
      fact: n % 2 === 0 ? 'placed' : 'paid',
      payload: { customer: n % 3 === 0 ? 'ada' : 'bob', lines: [{ sku: n, count: 1 }] },
      ...(n % 5 === 0 ? { metadata: { by: { role: 'admin' } } } : { metadata: Buffer.from('{}') }),
      clock: new Date(1000 - n),
    })
    await store.append(Array.from({ length: 30 }, (_, n) => order(n)))

    const placed: Filter = { fact: 'placed', payload: { customer: 'ada' } }
    const query = store.query(placed)
    expect(positions(await query.toArray())).toEqual([0, 6, 12, 18, 24])
    expect(positions(await query.backwards().limit(2).toArray())).toEqual([24, 18])
    expect(positions(await query.limit(2).toArray())).toEqual([0, 6])
    expect(positions(await query.orderBy('clock').toArray())).toEqual([24, 18, 12, 6, 0])
    expect(await query.orderBy('clock').count()).toBe(5)
    expect(await query.count()).toBe(5)
    expect((await query.entity('order:6').first())?.position).toBe(6)
    expect(await query.entity('order:7').first()).toBeUndefined()
    expect(await found(store, { metadata: { by: { role: ['admin', 'root'] } } })).toEqual([
      0, 5, 10, 15, 20, 25,
    ])
    expect(await found(store, { payload: { lines: { sku: 3, count: 1 } } })).toEqual([3])
    const either = await store.query([{ payload: { lines: { sku: 3 } } }, { entity: 'order:1' }])
    expect(positions(await either.toArray())).toEqual([1, 3])

    const { unless, events } = await query.boundary()
    expect(events.length).toBe(5)
    await store.append({ ...order(30), payload: { customer: 'bob' } }, { unless })
    // Both are appended in one group, so the second condition needs what is not written yet.
    const first = store.append({ ...order(36) }, { unless })
    await rejected(() => store.append(order(42), { unless }), 'ERR_CONDITION_FAILED', {
      position: 31,
    })
    await first
  })

  test('only the candidates of the other coordinates are read', async () => {
    const store = await make()
    await store.append(
      Array.from({ length: 2000 }, (_, n) => ({
        entity: `e:${n}`,
        fact: n % 100 === 0 ? 'rare' : 'common',
        payload: { n },
      })),
    )
    const query = store.query({ fact: 'rare', payload: { n: 700 } })
    const { plan, recordsTouched } = await query.explain()
    expect(recordsTouched).toBe(20)
    expect(plan).toMatch(/bitmaps of fact .*payloads/)
    expect((await store.query({ fact: 'rare' }).explain()).plan).not.toMatch(/payload/)
  })
})
