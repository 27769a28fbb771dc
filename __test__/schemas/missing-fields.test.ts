// Events that lack a field which the reader's schema requires, as when two releases of a service share a store.
import { type } from 'arktype'
import * as v from 'valibot'
import { describe, expect, onTestFinished, test } from 'vitest'
import * as yup from 'yup'
import * as z from 'zod'
import { z as z3 } from 'zod/v3'
import { type Failure, type Fold, type RecordedEvent, type Schemas, Store } from '../../index.js'
import { emmettStore } from '../../src/emmett/index.js'
import type { SqlFailure } from '../../src/sql/index.js'
import { given } from '../../src/testing/index.js'
import { encryptingStore } from '../helpers/encryption.js'
import { rejected } from '../helpers/refusals.js'
import { openStore, temporaryFolder, testOfWriter } from '../helpers/stores.js'
import { shrinkTimeouts } from '../helpers/timeouts.js'
import { allowWarnings, nextWarning } from '../helpers/warnings.js'
import { counting, countsIn, memoryDatabase } from '../sql/databases.js'

const [WARNING, ERROR] = ['CONSUMER_FAILING', 'ERR_MISSING_FIELD'] as const
const schemas: Schemas = { held: z.object({ seats: z.number() }) }
const STRICT = { schemas }
const toSeats = ({ payload }: RecordedEvent) =>
  Object(payload).quantity && { seats: Object(payload).quantity }
const held = (payload: unknown, entity = 'show:1') => ({ entity, fact: 'held', payload })
const seatsOf = ({ payload }: RecordedEvent): number => Object(payload).seats
const taken: Fold<number> = {
  name: 'taken',
  snapshotEvery: 1,
  initial: () => 0,
  apply: (sum, event) => sum + seatsOf(event),
}

/** Returns a store that has passed the check with `STRICT`, and whose later event at position 1 has a renamed field. */
async function renamed(): Promise<string> {
  const path = temporaryFolder()
  await (await openStore(path, STRICT)).close()
  const store = await openStore(path, { schemas: false })
  for (const payload of [{ seats: 1 }, { quantity: 3 }, { seats: 2 }])
    await store.append(held(payload))
  await store.close()
  return path
}

/** Returns the field for which a store with this schema refuses to open over a payload. */
async function missedIn(schema: unknown, payload: unknown): Promise<string | undefined> {
  const path = temporaryFolder()
  const writer = await Store.open(path, { durability: 'none' })
  await writer.append(held(payload))
  await writer.close()
  return Store.open(path, { schemas: { held: schema as never } }).then(
    (store) => store.close().then(() => undefined),
    (error) => error.field ?? Promise.reject(error),
  )
}

test.each<[string, (event: RecordedEvent) => unknown]>([
  ['json()', (event) => event.json()],
  ['text()', (event) => JSON.parse(event.text())],
  ['toJSON()', (event) => JSON.parse(JSON.stringify(event)).payload],
])('a fold does not get an incomplete payload from %s either', async (_, payloadOf) => {
  const store = await openStore(await renamed(), STRICT)
  const apply = (sum: number, event: RecordedEvent) => sum + Object(payloadOf(event)).seats
  expect((await store.load({ initial: () => 0, apply }, 'show:1', { asOf: 0 })).state).toBe(1)
  await rejected(() => store.load({ initial: () => 0, apply }, 'show:1'), ERROR)
})

describe('an incomplete event', () => {
  const catching = (handle: () => undefined): Fold<number> => ({
    ...taken,
    apply(sum, event) {
      try {
        return sum + seatsOf(event)
      } catch {
        return handle()
      }
    },
  })

  test.each([
    ['reads the payload', taken],
    ['catches the error', catching(() => undefined)],
    ['throws another error instead', catching(() => expect.unreachable())],
  ])('if apply %s, all calls fail, and nothing is appended or saved', async (_, fold) => {
    const store = await openStore(await renamed(), STRICT)
    const details = { position: 1, fact: 'held', field: 'payload.seats' }
    for (const _ of [1, 2]) {
      await rejected(() => store.execute(fold, 'show:1', () => held({ seats: 1 })), ERROR, details)
      await rejected(() => store.load(fold, 'show:1'), ERROR, details)
      await rejected(() => store.load(fold, [{ fact: 'held' }]), ERROR, details)
      await rejected(() => store.project(fold).upTo(), ERROR, details)
    }
    expect([await store.head(), await store.snapshots.list().toArray()]).toEqual([2, []])
  })

  test('a cached state does not pass over the event of another release', async () => {
    const path = temporaryFolder()
    await using old: Store = await Store.open(path, { ...STRICT, shared: true })
    await using next = await Store.open(path, { shared: true, schemas: false })
    const hold = () => old.execute(taken, 'show:1', () => held({ seats: 1 }))
    for (const _ of [1, 2, 3]) await hold()
    await next.append(held({ quantity: 3 }))
    await Promise.all([1, 2, 3].map(() => rejected(hold, ERROR, { position: 3 })))
    expect(await next.head()).toBe(3)
  })

  test('an upcast repairs the event, and reads that do not decide are not checked', async () => {
    const path = await renamed()
    const strict = await openStore(path, STRICT)
    const count = { initial: () => 0, apply: (n: number) => n + 1 }
    expect((await strict.load(count, 'show:1')).state).toBe(3)
    expect((await strict.event(1))?.payload).toEqual({ quantity: 3 })
    await strict.close()
    const store = await openStore(path, { ...STRICT, upcast: { writes: 'all', apply: toSeats } })
    expect((await store.load(taken, 'show:1')).state).toBe(6)
  })

  test("no command decides on an earlier command's event that an upcast has spoiled", async () => {
    const apply = ({ payload }: RecordedEvent) => ({ seats: Object(payload).quantity })
    const store = await openStore(temporaryFolder(), {
      ...STRICT,
      upcast: { writes: 'all', apply },
    })
    const hold = () => store.execute(taken, 'show:1', () => held({ seats: 1 }))
    const errors = await Promise.all([1, 2, 3].map(() => hold().catch(({ code }) => code)))
    expect([errors, await store.head()]).toEqual([[ERROR, ERROR, ERROR], 0])
  })

  test("Emmett's states reject, also over a range", async () => {
    const emmett = emmettStore(await openStore(await renamed(), STRICT))
    const state = { initialState: () => 0, evolve: (n: number) => n + 1 }
    for (const read of [{}, { from: 2n }])
      await rejected(() => emmett.aggregateStream('show:1', { ...state, read }), ERROR)
    expect((await emmett.readStream('show:1')).events).toHaveLength(3)
  })

  test('erased and redacted events, and folds that do not decrypt, lack fields legitimately', async () => {
    const { store } = await encryptingStore(STRICT)
    await store.append({ ...held({ seats: 1 }), encrypt: { subject: 'ada' } })
    const { position } = await store.append(held({ seats: 2 }))
    const all = {
      initial: (): unknown[] => [],
      apply: (list: unknown[], event: RecordedEvent) => [...list, seatsOf(event)],
    }
    expect((await store.load({ ...all, decrypt: false }, 'show:1')).state).toEqual([undefined, 2])
    await store.erase('ada')
    await store.redact(
      { id: (await store.event(position))?.id as string },
      {
        members: ['seats'],
      },
    )
    expect((await store.load(all, 'show:1')).state).toEqual([undefined, undefined])
  })

  test.each([{}, { distribute: true }])(
    'a consumer with %o waits without using up attempts, and the next release continues',
    { tags: 'slow' },
    async (options) => {
      const path = await renamed()
      const [seen, failures] = [[] as number[], [] as Failure[]]
      const handler = (event: RecordedEvent) => void seen.push(seatsOf(event))
      const old = await openStore(path, STRICT)
      const onRetry = (failure: Failure) => void failures.push(failure)
      await old.consume('mail', {}, handler, { from: 'start', ...options, attempts: 1, onRetry })
      await expect.poll(() => failures.length, { timeout: 20_000 }).toBeGreaterThan(1)
      expect([seen, failures[1]]).toMatchObject([[1], { attempt: 1, error: { code: ERROR } }])
      await old.close()
      const next = await openStore(path, { ...STRICT, upcast: { writes: 'all', apply: toSeats } })
      await (
        await next.consume('mail', {}, handler, { from: 'start', ...options, attempts: 1 })
      ).upTo()
      expect(seen).toEqual([1, 3, 2])
    },
  )

  test("a consumer waits if its handler's command meets such an event", async () => {
    shrinkTimeouts({ problemCheck: 20 })
    const store = await openStore(await renamed(), STRICT)
    await store.append(held({ seats: 1 }, 'order:1'))
    const warning = nextWarning(WARNING)
    await store.consume(
      'orders',
      { entity: 'order:1' },
      (_, { execute }) => execute(taken, 'show:1', () => held({ seats: 1 })),
      { from: 'start', attempts: 1, onParked: () => expect.unreachable() },
    )
    expect(await warning).toMatch(/consumer 'orders' have waited.*position 1 lacks payload\.seats/)
    expect(await store.head()).toBe(3)
    expect(await store.problems()).toMatchObject([
      { code: 'CONSUMER_FAILING', message: expect.stringContaining('lacks payload.seats') },
    ])
  })

  test('receive() leaves the event to another receiver', { tags: 'slow' }, async () => {
    allowWarnings(WARNING)
    const path = await renamed()
    const old = await openStore(path, STRICT)
    await old.consumers.create('jobs', {}, { from: 'start', attempts: 1, order: 'none' })
    const positions: number[] = []
    while (positions.length < 2) {
      const leases = await old.consumers.receive('jobs', { limit: 1, waitMs: 20_000 })
      positions.push(...leases.map(({ event }) => event.position))
      await old.consumers.settle('jobs', { done: leases.map(({ lease }) => lease) })
    }
    expect([positions, await old.consumers.receive('jobs', { waitMs: 0 })]).toEqual([[0, 2], []])
    await old.close()
    const next = await openStore(path, { ...STRICT, upcast: { writes: 'all', apply: toSeats } })
    const leases = await next.consumers.receive('jobs', { waitMs: 20_000 })
    expect(leases).toMatchObject([{ attempt: 1, event: { payload: { seats: 3 } } }])
  })

  test('a SQL projection stops before the event', async () => {
    const store = await openStore(await renamed(), STRICT)
    const database = memoryDatabase()
    const errors: unknown[] = []
    const projection = await counting(store, database, {
      onRetry: ({ error }: SqlFailure) => void errors.push(error),
    })
    onTestFinished(() => projection.close())
    await expect
      .poll(() => errors[0], { timeout: 20_000 })
      .toMatchObject({ code: ERROR, position: 1 })
    expect(countsIn(database)).toEqual({ 'show:1': 1 })
  })

  test('in an encrypting store, the problem of a SQL projection names the field and the remedy', async () => {
    const { store } = await encryptingStore({
      ...STRICT,
      upcast: { writes: 'all', apply: () => ({}) },
    })
    await store.append({ ...held({ seats: 1 }), encrypt: { subject: 'ada' } })
    const projection = await counting(store, memoryDatabase(), { onRetry() {} })
    onTestFinished(() => projection.close())
    await expect
      .poll(() => store.problems(), { timeout: 20_000 })
      .toMatchObject([
        {
          code: 'PROJECTION_FAILING',
          message: expect.stringMatching(/lacks payload\.seats.*supply the field in upcast/),
        },
      ])
  })

  testOfWriter('a scenario fails instead of waiting for its consumer', async () => {
    const start = (store: Store) => store.consume('mail', {}, () => {}, { from: 'start' })
    const scenario = given(held({ seats: 1 })).with({
      ...STRICT,
      upcast: { writes: 'all', apply: () => ({}) },
      start,
    })
    await expect(scenario.appends()).rejects.toMatchObject({ code: ERROR })
  })
})

const line = z.object({ sku: z.string() })
const tree = z.object({
  name: z.string(),
  get children() {
    return z.array(tree)
  },
})
const payment = z.discriminatedUnion('by', [
  z.object({ by: z.literal('card'), last4: z.string() }),
  z.object({ by: z.literal('cash') }),
])

testOfWriter.each<[string, unknown, unknown, string | undefined]>([
  [
    'null and a wrong type',
    z.object({ a: z.string(), b: z.string() }),
    { a: null, b: 1 },
    undefined,
  ],
  ['an optional field', z.object({ a: line.optional() }), {}, undefined],
  ['a default', z.object({ a: z.string().default('') }), {}, 'payload.a'],
  ['a date', z.object({ a: z.coerce.date() }), {}, 'payload.a'],
  [
    'what may be undefined',
    z.object({
      a: z.unknown().optional(),
      b: z
        .string()
        .optional()
        .transform(() => undefined),
    }),
    {},
    undefined,
  ],
  [
    'a field beside a transform',
    z.object({ a: z.string().transform(Number), b: z.string() }),
    { a: 1 },
    'payload.b',
  ],
  ['a nested field', z.object({ a: line.nullable() }), { a: {} }, 'payload.a.sku'],
  ['null for an object', z.object({ a: line.nullable() }), { a: null }, undefined],
  ['a number for an object', line, 3, 'payload.sku'],
  ['a number for a nullable object', z.object({ a: line.nullable() }), { a: 3 }, 'payload.a.sku'],
  ['a string for an item', z.array(line), [{ sku: '' }, 'x'], 'payload[].sku'],
  ['a list for an object', z.object({ a: line }), { a: ['x'] }, 'payload.a.sku'],
  ['a number for optional fields', z.object({ a: line.partial() }), { a: 3 }, undefined],
  ['a number for a default', z.object({ n: z.number().default(0) }), 3, 'payload.n'],
  ['null for what was nullable', z.object({ a: line }), { a: null }, undefined],
  ['a string for a variant', z.object({ a: payment }), { a: 'cash' }, 'payload.a.by'],
  ['a number for one of two shapes', line.or(z.object({ ean: z.string() })), 3, 'payload.sku'],
  ['a short string or an object', line.or(z.string().min(5)), 'x', undefined],
  ['a former word or an object', line.or(z.enum(['none'])), 'x', undefined],
  [
    'a number for a union of zod 3',
    z3.object({ u: z3.object({ a: z3.number() }).or(z3.object({ b: z3.number() })) }),
    { u: 3 },
    'payload.u.a',
  ],
  ['a number in valibot', v.object({ a: v.object({ b: v.number() }) }), { a: 3 }, 'payload.a.b'],
  [
    'a short string or an object of valibot',
    v.union([v.object({ a: v.string() }), v.pipe(v.string(), v.minLength(5))]),
    'x',
    undefined,
  ],
  ['a number in arktype', type({ a: type({ b: 'number' }).or('null') }), { a: 3 }, 'payload.a.b'],
  [
    'a short string or an object of arktype',
    type({ a: 'number' }).or('string > 5'),
    'x',
    undefined,
  ],
  [
    'a number in yup',
    yup.object({ a: yup.object({ b: yup.number().required() }) }),
    { a: 3 },
    'payload.a.b',
  ],
  ['an optional payload', line.optional(), undefined, undefined],
  ['no payload', line, undefined, 'payload'],
  ['a list', z.object({ a: z.array(line) }), { a: [{ sku: '' }, {}] }, 'payload.a[].sku'],
  ['a tuple', z.tuple([z.string(), line]), ['', {}], 'payload[].sku'],
  ['a record', z.record(z.string(), line), { 'ada@example.org': {} }, 'payload.*.sku'],
  ['a tree', tree, { name: '', children: [{ children: [] }] }, 'payload.children[].name'],
  ['a variant', payment, { by: 'card' }, 'payload.last4'],
  ['a complete variant', payment, { by: 'cash' }, undefined],
  ['a discriminator', payment, { with: 'cash' }, 'payload.by'],
  ['one of two shapes', line.or(z.object({ ean: z.string() })), { ean: '' }, undefined],
  ['a string or an object', line.or(z.string()), 'x', undefined],
  [
    'arktype',
    type({ a: 'string.date.parse', b: { c: 'number' }, 'd?': 'string' }),
    { a: '', b: {} },
    'payload.b.c',
  ],
  ['an incomplete object or a string', line.or(z.string()), {}, 'payload.sku'],
  ['a tag in a plain union', z.union(payment.options), { by: 'card' }, 'payload.last4'],
  ['a tighter alternative', line.or(z.object({ n: z.number().min(5) })), { n: 1 }, undefined],
  ['a tighter limit', z.object({ a: z.number().min(5) }), { a: 1 }, undefined],
  [
    'a default beside one',
    z.object({ a: z.number().min(5), b: z.number().default(0) }),
    { a: 1 },
    'payload.b',
  ],
  [
    'a default beside a removed field',
    z.strictObject({ b: z.number().default(0) }),
    { a: 1 },
    'payload.b',
  ],
  ['a computed field', line.transform((one) => ({ ...one, n: 1 })), { sku: '' }, 'payload.n'],
  ['a name of the prototype', z.object({ constructor: z.string() }), {}, 'payload.constructor'],
  [
    'optional values of a record',
    z.record(z.enum(['en', 'de']), z.string().optional()),
    { en: '' },
    undefined,
  ],
  ['zod 3', z3.object({ a: z3.number(), b: z3.number() }), { a: 1 }, 'payload.b'],
  [
    'a union of zod 3',
    z3.object({ u: z3.object({ a: z3.number() }).or(z3.string()) }),
    { u: {} },
    'payload.u.a',
  ],
  ['a default of arktype', type({ a: 'number = 0' }), {}, 'payload.a'],
  [
    'a union of arktype',
    type({ u: type({ a: 'number' }).or({ b: 'number' }) }),
    { u: {} },
    'payload.u.a',
  ],
  [
    'a tighter alternative of arktype',
    type({ a: 'number > 5' }).or({ b: 'number' }),
    { a: 1 },
    undefined,
  ],
  ['valibot', v.object({ a: v.string() }), {}, 'payload.a'],
  [
    'a union of valibot',
    v.object({ u: v.union([v.object({ a: v.string() }), v.string()]) }),
    { u: {} },
    'payload.u.a',
  ],
  [
    'a default of valibot',
    v.object({ a: v.string(), b: v.optional(v.number(), 0) }),
    { a: 1 },
    'payload.b',
  ],
  [
    'yup',
    yup.object({ a: yup.array(yup.object({ b: yup.string().required() })) }),
    { a: [{}] },
    'payload.a[].b',
  ],
  [
    'a default of yup beside a tighter limit',
    yup.object({ a: yup.number().min(5), b: yup.number().default(0) }),
    { a: 1 },
    'payload.b',
  ],
  [
    'a default of zod 3 beside a tighter limit',
    z3.object({ a: z3.number().min(5), b: z3.number().default(0) }),
    { a: 1 },
    'payload.b',
  ],
  [
    'a default of zod 3 beside a converted field',
    z3.object({ a: z3.string().transform(Number), b: z3.number().default(0) }),
    { a: 1 },
    'payload.b',
  ],
  [
    'a default of arktype beside a converted field',
    type({ a: 'string.numeric.parse', b: type({ c: 'number = 0' }).array() }),
    { a: 1, b: [{ c: 1 }, {}] },
    'payload.b[].c',
  ],
  [
    'a grown tuple',
    z.object({ at: z.tuple([z.number(), z.number()]) }),
    { at: [1] },
    'payload.at[1]',
  ],
  ['an empty tuple', z.tuple([z.number()]), [], 'payload[0]'],
  ['a grown tuple of zod 3', z3.tuple([z3.number(), z3.string()]), [1], 'payload[1]'],
  ['a grown tuple of arktype', type(['number', 'string']), [1], 'payload[1]'],
  ['a grown tuple of valibot', v.tuple([v.number(), v.string()]), [1], 'payload[1]'],
  ['a grown tuple of yup', yup.tuple([yup.number(), yup.string()]), [1], 'payload[1]'],
  [
    'a higher minimum of converted items',
    z.array(z.preprocess((a: string) => a.trim(), z.string())).min(1),
    [],
    undefined,
  ],
  ['a shrunken tuple', z.tuple([z.number()]), [1, 2], undefined],
  ['a fixed length', z.array(z.number()).length(2), [1], 'payload[1]'],
  ['a fixed length of valibot', v.pipe(v.array(v.number()), v.length(2)), [1], 'payload[1]'],
  ['a higher minimum of items', z.array(z.number()).min(2).max(3), [1], undefined],
  ['a higher minimum of arktype', type('number[] >= 2'), [1], undefined],
  ['a higher minimum of valibot', v.pipe(v.array(v.number()), v.minLength(1)), [], undefined],
  [
    'a transform that throws',
    z.object({ a: z.preprocess((a: string) => a.trim(), z.string()) }),
    {},
    'payload',
  ],
  [
    'a check of yup that throws',
    yup.object({
      a: yup.string().test((a) => (a as string).length > 1),
    }),
    {},
    'payload',
  ],
  ['a default of yup', yup.object({ a: yup.number().default(0) }), {}, 'payload.a'],
])('the missing field is found for %s', async (_, schema, payload, field) => {
  expect(await missedIn(schema, payload)).toBe(field)
})

test('the keys of a record in a personal payload are not named', async () => {
  const byName = { held: z.record(z.string(), line) }
  const { store } = await encryptingStore({
    schemas: byName,
    upcast: { writes: 'all', apply: () => ({ ada: {} }) },
  })
  await store.append({ ...held({}), encrypt: { subject: 'ada' } })
  const error = await rejected(() => store.load(taken, 'show:1'), ERROR, { field: 'payload.*.sku' })
  expect(error.message).not.toContain('ada')
})

test('the exception of a schema for a personal payload is withheld', async () => {
  const quoting = z.object({ name: z.string() }).refine(({ name }) => name === '' || BigInt(name))
  const { store } = await encryptingStore({
    schemas: { held: quoting },
    upcast: { writes: 'all', apply: () => ({ name: 'ada' }) },
  })
  await store.append({ ...held({ name: '' }), encrypt: { subject: 'user:1' } })
  const error = await rejected(() => store.load(taken, 'show:1'), ERROR, { field: 'payload' })
  expect(error.message).toContain('its schema threw')
  expect(error.cause).toBeUndefined()
})

test('an append is refused if its schema throws for its own output', async () => {
  const seats = z.preprocess((text: string) => text.split(','), z.array(z.string()))
  const store = await openStore(temporaryFolder(), { schemas: { held: z.object({ seats }) } })
  await expect(store.append(held({ seats: 'a,b' }))).rejects.toThrow('throws for its own output')
  expect(await store.all().count()).toBe(0)
})

describe('an opening', () => {
  const withFee = () => ({ held: z.object({ seats: z.number(), fee: z.number().default(0) }) })
  const reopen = async (path: string, options: object) => (await openStore(path, options)).close()

  async function storeWith(...payloads: object[]): Promise<string> {
    const path = temporaryFolder()
    const store = await openStore(path, STRICT)
    for (const payload of payloads) await store.append(held(payload))
    await store.close()
    return path
  }

  test('with a new default fails until an upcast supplies it, and again without that upcast', async () => {
    const path = await storeWith({ seats: 1 })
    const details = { position: 0, fact: 'held', field: 'payload.fee' }
    const { message } = await rejected(() => reopen(path, { schemas: withFee() }), ERROR, details)
    expect(message).toContain("upcast: { writes: { held: ['fee'] }, apply: ")
    expect(message).toContain("fact === 'held' ? { fee: …, ...Object(payload) } : undefined")
    const apply = ({ payload }: RecordedEvent) => ({ fee: 0, ...Object(payload) })
    const upcast = { writes: { held: ['fee'] }, apply }
    await reopen(path, { schemas: withFee(), upcast })
    await rejected(() => reopen(path, { schemas: withFee() }), ERROR, details)
    await reopen(path, STRICT)
  })

  test('with a renamed field fails until formerly names the right one', async () => {
    const path = await storeWith({ seats: 1 })
    const options = (former: string) => ({
      schemas: { held: z.object({ quantity: z.number() }) },
      formerly: { held: { quantity: former } },
    })
    const { message } = await rejected(() => reopen(path, options('places')), ERROR)
    expect(message).toContain("formerly: { held: { quantity: 'FORMER_NAME' } }")
    await reopen(path, options('seats'))
    await rejected(() => reopen(path, options('places')), ERROR)
  })

  test.each([1, 999, 1200, 2199])('notices that only event %i lacks a field', async (position) => {
    const path = temporaryFolder()
    const store = await openStore(path)
    await store.append(
      Array.from({ length: 2200 }, (_, at) => held(at === position ? {} : { seats: 1 })),
    )
    await store.close()
    const { message } = await rejected(() => reopen(path, STRICT), ERROR, { position })
    expect(message).toContain('make it optional in the schema')
  })

  test('advises valid code for any name', async () => {
    const path = await storeWith({ seats: 1 })
    const adviceFor = async (name: string) => {
      const schemas = { held: z.object({ [name]: z.string() }) }
      return (await rejected(() => reopen(path, { schemas }), ERROR)).message
    }
    const message = await adviceFor('first-name')
    expect(message).toContain("? { 'first-name': …, ...Object(payload) }")
    expect(message).toContain("formerly: { held: { 'first-name': 'FORMER_NAME' } }")
    expect(await adviceFor("it's")).toContain(`writes: { held: ["it's"] }`)
  })

  test('passes over redacted events', async () => {
    const path = await storeWith({ seats: 1 }, { seats: 2 })
    const store = await openStore(path, STRICT)
    await store.redact({ id: (await store.event(0))?.id as string })
    await store.close()
    await rejected(() => reopen(path, { schemas: withFee() }), ERROR, { position: 1 })
  })

  const lazyTree = (): z.ZodType => {
    const node: z.ZodType = z.lazy(() => z.object({ seats: z.number(), next: node.optional() }))
    return node
  }
  let starts = 0

  test.each<[string, () => unknown]>([
    [
      'zod',
      () => z.object({ seats: z.number().max(++starts + 9), id: z.string().default(`${starts}`) }),
    ],
    ['a lazy schema of zod', lazyTree],
    ['zod 3', () => z3.object({ seats: z3.number() })],
    ['valibot', () => v.object({ seats: v.number(), id: v.optional(v.string(), `${++starts}`) })],
    ['arktype', () => type({ seats: 'number' })],
    ['yup', () => yup.object({ seats: yup.number().required() })],
  ])('with the same schemas never fails: %s', async (_, make) => {
    const [path, first] = [temporaryFolder(), make()]
    await reopen(path, { schemas: { held: first } })
    const other = await openStore(path, { schemas: false })
    await other.append(held({ quantity: 3 }))
    await other.close()
    for (const schema of [make(), first]) {
      const store = await openStore(path, { schemas: { held: schema as never } })
      await rejected(() => store.load(taken, 'show:1'), ERROR)
      await store.close()
    }
  })

  testOfWriter.each<[string, (name: string) => unknown]>([
    ['zod', (name) => z.object({ list: z.array(z.object({ [name]: z.number() })) })],
    ['zod 3', (name) => z3.object({ list: z3.array(z3.object({ [name]: z3.number() })) })],
    ['valibot', (name) => v.object({ list: v.array(v.object({ [name]: v.number() })) })],
    ['arktype', (name) => type({ list: type({ [name]: 'number' } as never).array() } as never)],
    [
      'yup',
      (name) => yup.object({ list: yup.array(yup.object({ [name]: yup.number().required() })) }),
    ],
  ])('notices a change deep in a schema of %s', async (_, make) => {
    const path = temporaryFolder()
    const store: Store = await Store.open(path, { schemas: { held: make('a') } as Schemas })
    await store.append(held({ list: [{ a: 1 }] }))
    await store.close()
    await rejected(() => Store.open(path, { schemas: { held: make('b') } as Schemas }), ERROR)
  })
})
