// Numbers that a double cannot hold keep all their digits in filters, deletions, schemas and imports.
import { Readable } from 'node:stream'
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import * as z from 'zod'
import type { Filter, Store } from '../../index.js'
import { parseExact } from '../../src/core/codec/exact-numbers.js'
import { JsonText } from '../../src/core/codec/json.js'
import { indented } from '../../src/transfer/json-text.js'
import { cases } from '../helpers/seeded.js'
import { memoryStore, openStore, temporaryFolder } from '../helpers/stores.js'

const [ADA, BOB] = [1420000000000000001n, 1420000000000000002n]
const ROUND = 1420000000000000000n

const written = (json: string, entity = 'post') => ({
  entity,
  fact: 'written',
  contentType: 'application/json',
  payload: Buffer.from(json),
})

async function storeOfAuthors(): Promise<Store> {
  const store = await memoryStore()
  await store.append(
    [ADA, BOB, ROUND].map((author) => written(`{"author":${author}}`, `${author}`)),
  )
  return store
}

const authorsOf = async (store: Store, filter: Filter = {}) =>
  (await store.query(filter).toArray()).map(({ entity }) => BigInt(entity))

const linesOf = (...lines: string[]) => Readable.from([Buffer.from(lines.join('\n'))])

describe('a filter', () => {
  test.each([false, true])('compares every digit (with an index: %s)', async (isIndexed) => {
    const store = await storeOfAuthors()
    if (isIndexed) await store.indexes.create({ name: 'author', on: 'payload.author' })
    expect(await authorsOf(store, { payload: { author: BOB } })).toEqual([BOB])
    expect(await authorsOf(store, { payload: { author: [ADA, 7n, 'x'] } })).toEqual([ADA])
    expect(await authorsOf(store, { payload: { author: ROUND } })).toEqual([ROUND])
    const unless = (author: bigint) => ({ unless: { match: { payload: { author } } } })
    await store.append(written('{}', '1'), unless(BOB + 1n))
    await expect(store.append(written('{}'), unless(BOB))).rejects.toMatchObject({
      code: 'ERR_CONDITION_FAILED',
      position: 1,
    })
  })

  test('keeps its digits in query.filters, and in the records of consumers and rules', async () => {
    const store = await storeOfAuthors()
    const { filters } = store.query({ payload: { author: BOB } })
    expect(await store.query(JSON.parse(JSON.stringify(filters))).count()).toBe(1)
    await store.consumers.create('of bob', filters, { from: 'start' })
    const leases = await store.consumers.receive('of bob', { waitMs: 10_000 })
    expect(leases.map(({ event }) => event.entity)).toEqual([`${BOB}`])
    await store.append([1, 2].map(() => written(`{"author":${ADA}}`, `${BOB}`)))
    await store.retention.set({ name: 'few', match: { payload: { author: ADA } }, maxCount: 1 })
    expect(await authorsOf(store)).toEqual([ADA, BOB, ROUND, BOB])
  })
})

test('a deletion takes the events of one id, and every filter refuses a number that may be rounded', async () => {
  const store = await storeOfAuthors()
  const rounded = { payload: { author: Number(ADA) } }
  for (const call of [
    async () => store.query(rounded),
    () => store.append(written('{}'), { unless: { match: rounded } }),
    () => store.delete(rounded),
    () => store.redact([{ fact: 'other' }, rounded]),
    () => store.delete({ metadata: { by: { id: [1, -(2 ** 53)] } } }),
    () => store.retention.set({ name: 'old', match: rounded, maxCount: 1 }),
  ]) {
    await expect(call()).rejects.toMatchObject({
      code: 'ERR_INVALID_ARGUMENT',
      message: expect.stringContaining('pass a bigint'),
    })
  }
  expect((await store.delete({ payload: { author: ADA } })).events).toBe(1)
  expect((await store.delete({ payload: { author: ROUND } })).events).toBe(1)
  expect(await authorsOf(store)).toEqual([BOB])
})

describe('a schema that changes a payload', () => {
  async function stored(schema: z.ZodType, json: string): Promise<string | undefined> {
    const store = await openStore(temporaryFolder(), { schemas: { written: schema } })
    await store.append(written(json))
    return (await store.latest('post'))?.text()
  }
  const number = z.number()
  const more = { more: number.default(1) }
  const renaming = z.object({ id: number, user: number }).partial()
  const people = z.array(z.object({ id: number, rank: number }))
  const ranked = `[{"id":${ADA},"rank":2},{"id":${BOB},"rank":1}]`

  test.each([
    [z.object({ id: number, ...more }), `{"id":${ADA}}`, `{"id":${ADA},"more":1}`],
    [
      z.object({ ids: z.array(number) }),
      `{"ids":[${BOB},${ADA}],"x":0}`,
      `{"ids":[${BOB},${ADA}]}`,
    ],
    [
      z.object({ a: number, ...more }),
      '{"a":1.000000000000000001}',
      '{"a":1.000000000000000001,"more":1}',
    ],
    [
      renaming.transform(({ id, user }) => ({ user: user ?? id })),
      `{"id":${ADA}}`,
      `{"user":${ADA}}`,
    ],
    [people, ranked.replace('}]', ',"x":0}]'), ranked],
    [
      people.transform((all) => all.slice(1)),
      `[{"id":7,"rank":2},{"id":${BOB},"rank":1}]`,
      `[{"id":${BOB},"rank":1}]`,
    ],
    [z.object({ a: number }), `{"a":1,"stripped":${ADA}}`, '{"a":1}'],
    [z.object({ a: number.transform(Math.round) }), '{"a":2.7000000000000002}', '{"a":3}'],
  ])('keeps the digits of the numbers that it leaves alone (%#)', async (schema, json, output) => {
    expect(await stored(schema, json)).toBe(output)
  })

  test.each([
    [z.object({ id: z.coerce.string() }), `{"id":${ADA}}`, 'id'],
    [z.object({ id: number.transform((id) => id * 2) }), `{"id":${ADA}}`, 'id'],
    [renaming.transform(({ id }) => ({ user: `${id}` })), `{"id":${ADA}}`, 'user'],
    [z.record(z.string(), number).transform(({ b }) => ({ c: b })), `{"a":${ADA},"b":${BOB}}`, 'c'],
  ])('is refused if it uses a rounded id (%#)', async (schema, json, member) => {
    await expect(stored(schema, json)).rejects.toMatchObject({
      code: 'ERR_INVALID_ARGUMENT',
      argument: `events[0].payload.${member}`,
    })
  })

  test('is refused if it turns a long fraction into text', async () => {
    const schema = z.object({ amount: z.coerce.string() })
    await expect(stored(schema, '{"amount":0.100000000000000001}')).rejects.toMatchObject({
      argument: 'events[0].payload.amount',
    })
  })

  test.each([
    ['filters', people.transform((all) => all.filter(({ rank }) => rank === 1))],
    ['sorts', people.transform((all) => all.toSorted((one, other) => one.rank - other.rank))],
  ])('is refused if it %s a list of ids that are rounded alike', async (_, schema) => {
    await expect(stored(schema, ranked)).rejects.toMatchObject({
      argument: 'events[0].payload[0].id',
    })
  })
})

describe('an import', () => {
  test('does not take events without ids for each other if only their last digits differ', async () => {
    const store = await memoryStore()
    const line = (author: bigint) =>
      `{"entity":"e","fact":"f","clock":"2026-01-01T00:00:00Z","payload":{"author":${author}}}`
    expect(await store.import(linesOf(line(ADA)))).toEqual({ events: 1, skipped: 0 })
    expect(await store.import(linesOf(line(BOB), line(ADA)))).toEqual({ events: 1, skipped: 1 })
  })

  test('keeps the digits of the attributes of a CloudEvent', async () => {
    const store = await memoryStore()
    const line = `{"specversion":"1.0","id":"a","source":"/s","type":"t","user":${ADA}}`
    await store.import(linesOf(line), { format: 'cloudevents' })
    expect(await store.query({ metadata: { user: ADA } }).count()).toBe(1)
  })
})

test('JSON without long numbers is parsed and indented as by the platform', async () => {
  const small = fc.jsonValue().filter((value) => !/\d{16}|e\+/.test(JSON.stringify(value)))
  await fc.assert(
    fc.property(small, (value) => {
      const json = JSON.stringify([value, `:${ADA}`, '\\"'])
      expect(parseExact(json)).toEqual(JSON.parse(json))
      expect(indented(json)).toBe(JSON.stringify(JSON.parse(json), undefined, 2))
    }),
    cases(200),
  )
  const long = ['9007199254740992', '-0.10000000000000001', '1e400', '1E-400']
  expect(
    parseExact(`[${long}, 9007199254740991, 0.30000000000000004, 1.50000000000000000]`),
  ).toEqual([
    ...long.map((digits) => new JsonText(digits)),
    ...[9007199254740991, 0.30000000000000004, 1.5],
  ])
})
