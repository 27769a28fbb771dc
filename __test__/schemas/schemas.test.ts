// Payloads that are checked by schemas when they are appended.
import { Readable } from 'node:stream'
import { type } from 'arktype'
import * as v from 'valibot'
import { describe, expect, test } from 'vitest'
import * as yup from 'yup'
import * as z from 'zod'
import { type Schemas, Store } from '../../index.js'
import { refusedArgument, rejected, rejectedArgument } from '../helpers/refusals.js'
import { temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'

const placed = { entity: 'order:1', fact: 'placed' }
const lines = (count: unknown) => ({ ...placed, payload: { lines: [{ sku: 'a', count }] } })

/** The same schema in each library, with a default. */
const libraries: Record<string, Schemas> = {
  zod: {
    placed: z.object({
      lines: z.array(z.object({ sku: z.string(), count: z.number() })),
      currency: z.string().default('EUR'),
    }),
  },
  valibot: {
    placed: v.object({
      lines: v.array(v.object({ sku: v.string(), count: v.number() })),
      currency: v.optional(v.string(), 'EUR'),
    }),
  },
  yup: {
    placed: yup.object({
      lines: yup.array(yup.object({ sku: yup.string(), count: yup.number() })),
      currency: yup.string().default('EUR'),
    }),
  },
  arktype: {
    placed: type({
      lines: type({ sku: 'string', count: 'number' }).array(),
      currency: type('string').default('EUR'),
    }),
  },
}

describe.each(Object.entries(libraries))('with a schema of %s', (_, schemas) => {
  test('what it gives is stored', async () => {
    await using store: Store = await Store.memory({ schemas })
    await store.append(lines(2))
    store.appendSync([lines(3)])
    const payloads = (await store.all().toArray()).map(({ payload }) => payload)
    expect(payloads).toEqual([
      { lines: [{ sku: 'a', count: 2 }], currency: 'EUR' },
      { lines: [{ sku: 'a', count: 3 }], currency: 'EUR' },
    ])
  })

  test('a payload that does not fit is refused by name, and nothing of its append is stored', async () => {
    await using store: Store = await Store.memory({ schemas })
    const argument = 'events[1].payload.lines[0].count'
    const error = await rejected(
      () => store.append([lines(1), lines('two')]),
      'ERR_INVALID_ARGUMENT',
      { argument, issues: [{ message: expect.any(String), path: ['lines', 0, 'count'] }] },
    )
    expect(error.message).toMatch(/^events\[1]\.payload\.lines\[0]\.count does not fit .*\bnumber/)
    refusedArgument(() => store.appendSync([lines(1), lines('two')]), argument)
    expect(await store.head()).toBe(-1)
  })
})

const schemas = {
  placed: z.object({ total: z.number(), to: z.string().optional() }),
  paid: z.undefined(),
  noted: z.string().max(5),
  scanned: z.instanceof(Uint8Array),
}

test('all that is wrong with a payload is in error.issues', async () => {
  await using store: Store = await Store.memory({ schemas })
  const error = await rejected(
    () => store.append({ ...placed, payload: { total: 'x', to: 1 } }),
    'ERR_INVALID_ARGUMENT',
    { argument: 'events[0].payload.total' },
  )
  expect(error).toMatchObject({ issues: [{ path: ['total'] }, { path: ['to'] }] })
  expect(error.message).toMatch(/and 1 more in error\.issues\.$/)
})

test('a fact without a schema is refused, with the one that was meant', async () => {
  await using store: Store = await Store.memory({ schemas })
  await rejected(() => store.append({ entity: 'order:1', fact: 'piad' }), 'ERR_INVALID_ARGUMENT', {
    argument: 'events[0].fact',
    suggestion: 'paid',
  })
  await rejectedArgument(
    () => store.append({ entity: 'order:1', fact: 'toString' }),
    'events[0].fact',
  )
})

test('a payload that is left out, text and bytes are checked too', async () => {
  await using store: Store = await Store.memory({ schemas })
  const bytes = new Uint8Array([1, 2])
  await store.append([
    { entity: 'order:1', fact: 'paid' },
    { entity: 'order:1', fact: 'noted', payload: 'short' },
    { entity: 'order:1', fact: 'scanned', payload: bytes },
  ])
  const stored = await store.all().toArray()
  expect(stored.map(({ payload }) => payload)).toEqual([undefined, 'short', bytes])
  await rejectedArgument(() => store.append(placed), 'events[0].payload')
  await rejectedArgument(
    () => store.append({ ...placed, fact: 'paid', payload: 1 }),
    'events[0].payload',
  )
  await rejectedArgument(
    () => store.append({ ...placed, fact: 'noted', payload: 'too long' }),
    'events[0].payload',
  )
  await rejectedArgument(
    () => store.append({ ...placed, fact: 'scanned', payload: [1, 2] }),
    'events[0].payload',
  )
})

test('bytes of a JSON type are checked as the value that readers get, and stay as they are', async () => {
  await using store: Store = await Store.memory({ schemas })
  const json = (text: string) => ({
    ...placed,
    contentType: 'application/json',
    payload: new Uint8Array(Buffer.from(text)),
  })
  const text = '{ "total": 3.00 }'
  await store.append(json(text))
  expect((await store.latest('order:1'))?.text()).toBe(text)
  await store.append(json('{"total":3,"unknown":1}'))
  expect((await store.latest('order:1'))?.text()).toBe('{"total":3}')
  await rejectedArgument(() => store.append(json('{"total":"3"}')), 'events[0].payload.total')
  await rejectedArgument(() => store.append(json('{"total":')), 'events[0].payload')
})

test('an import is checked, and names the line', async () => {
  await using store: Store = await Store.memory({ schemas })
  const file = [{ total: 1 }, { total: 'x' }].map((payload) =>
    JSON.stringify({ ...placed, payload }),
  )
  const error = await rejected(() => store.import(Readable.from(file.join('\n'))), 'ERR_IMPORT', {
    line: 2,
    column: 37,
  })
  expect(error.message).toMatch(/payload\.total does not fit the schema of 'placed'/)
  expect(await store.head()).toBe(0)
})

describe.each(['ndjson', 'cloudevents'] as const)('an export in %s', (format) => {
  const paid = z.object({ amount: z.number().transform((amount) => amount * 100) })

  test('comes back unchanged', async () => {
    const file = `${temporaryFolder()}/events`
    await using first: Store = await Store.memory({ schemas: { paid } })
    for (const entity of ['a', 'b'])
      await first.append({ entity, fact: 'paid', payload: { amount: 2 } })
    await first.redact('a')
    await first.export(file, { format })
    await using second: Store = await Store.memory({ schemas: { paid } })
    await second.import(file, { format })
    const payloads = (await second.all().toArray()).map(({ payload }) => payload)
    expect(payloads).toEqual([(await first.event(0))?.payload, { amount: 200 }])
    await using other: Store = await Store.memory({ schemas: { paid: z.string() } })
    await rejected(() => other.import(file, { format }), 'ERR_IMPORT', { line: 2 })
    const withFee = { paid: paid.extend({ fee: z.number().default(0) }) }
    await using later: Store = await Store.memory({ schemas: withFee })
    await expect(later.import(file, { format })).rejects.toThrow(
      /(payload|data)\.fee is missing, and the schema/,
    )
  })
})

test('what a handler, a command and a deletion append is checked', async () => {
  allowWarnings('TETRALOG_HANDLER_FAILED')
  await using store: Store = await Store.memory({ schemas })
  await store.append({ ...placed, payload: { total: 1 } })
  const wrong = { fact: 'placed', payload: { total: 'x' } }
  const count = { initial: () => 0, apply: (n: number) => n + 1 }
  const argument = 'events[0].payload.total'
  await rejectedArgument(() => store.execute(count, 'order:1', () => wrong), argument)
  await rejectedArgument(
    () => store.delete('order:1', { append: { entity: 'order:1', ...wrong } }),
    argument,
  )
  const errors: unknown[] = []
  const consumer = await store.consume(
    'job',
    {},
    (event, { append }) => append({ entity: event.entity, ...wrong }),
    { from: 'start', attempts: 1, onParked: ({ error }) => errors.push(error) },
  )
  await consumer.upTo()
  expect(errors).toMatchObject([{ argument }])
  await consumer.close()
  // Its own events are the store's.
  await store.consumers.reset('job', { from: 'start', again: true })
  expect(await store.head()).toBe(1)
})

test('events that were stored without schemas are read as they are', async () => {
  const path = temporaryFolder()
  const old = await Store.open(path)
  await old.append({ ...placed, payload: { total: 'x' } })
  await old.append({ ...placed, fact: 'unknown' })
  await old.close()
  await using store: Store = await Store.open(path, { schemas })
  const events = await store.all().toArray()
  expect(events.map(({ payload }) => payload)).toEqual([{ total: 'x' }, undefined])
})

describe('an asynchronous schema', () => {
  const ARGUMENT = 'options.schemas.placed'

  test.each<unknown>([
    v.objectAsync({ total: v.number() }),
    z.object({ total: z.number().refine(async () => true) }),
    z.array(z.number().transform(async (n) => n)),
    yup.object({ total: yup.array(yup.number().test(async () => true)) }),
  ])('is refused at the opening (%#)', async (placed) => {
    const schemas = { placed } as Schemas
    const error = await rejectedArgument(() => Store.memory({ schemas }), ARGUMENT)
    expect(error.message).toContain('is asynchronous')
  })

  test.each([
    z.number().refine(() => Promise.resolve(true)),
    yup.number().test((n) => n === undefined || Promise.resolve(true)),
  ])(
    'is refused once a payload reaches its check, in an append or at the opening (%#)',
    async (schema) => {
      const path = temporaryFolder()
      const first = await Store.open(path)
      await first.append({ ...placed, payload: 1 })
      await first.close()
      await rejectedArgument(() => Store.open(path, { schemas: { placed: schema } }), ARGUMENT)
      await using store: Store = await Store.memory({ schemas: { placed: schema } })
      await rejectedArgument(() => store.append({ ...placed, payload: 1 }), ARGUMENT)
      refusedArgument(() => store.appendSync({ ...placed, payload: 1 }), ARGUMENT)
    },
  )
})

test('a schema must answer with a value or issues', async () => {
  const odd = { '~standard': { version: 1, validate: () => ({}) } }
  await rejectedArgument(() => Store.memory({ schemas: { odd } as never }), 'options.schemas.odd')
})

test.each<[string, unknown, object]>([
  [
    'drops a required field',
    z.object({ a: z.number(), b: z.number() }).transform(({ a }) => ({ a })),
    { a: 1, b: 1 },
  ],
  ['renames a field', z.object({ b: z.number() }).transform(({ b }) => ({ a: b })), { b: 1 }],
  ['requires what JSON leaves out', type({ b: 'undefined' }), { b: undefined }],
])('an append is refused if its schema %s', async (_, schema, payload) => {
  await using store: Store = await Store.memory({ schemas: { placed: schema } as Schemas })
  const error = await rejectedArgument(
    () => store.append({ ...placed, payload }),
    'events[0].payload.b',
  )
  expect(error.message).toContain('misses a field in its own output')
})

test('an error that a schema throws becomes the cause', async () => {
  const cause = new Error('no such currency')
  const fail = (): never => {
    throw cause
  }
  // The first one throws at the call, the second one gives a promise that rejects.
  for (const schema of [v.pipe(v.number(), v.transform(fail)), z.number().transform(fail)]) {
    await using store: Store = await Store.memory({ schemas: { placed: schema } })
    const error = await rejectedArgument(
      () => store.append({ ...placed, payload: 1 }),
      'events[0].payload',
    )
    expect(error.cause).toBe(cause)
    expect(error.message).toContain('made its schema throw: no such currency')
  }
})

test('an error names its caller in a store with schemas too', async () => {
  await using store: Store = await Store.memory({ schemas })
  const paid = { entity: 'order:1', fact: 'paid' }
  for (const call of [
    () => store.append({ ...paid, payload: 1 }),
    () => store.append(paid, { expect: 3 }),
  ]) {
    async function theCaller(): Promise<void> {
      await call()
    }
    const error = await theCaller().catch((error: Error) => error)
    expect(error?.stack).toMatch(/^TetralogError: .*\n[\s\S]*theCaller/)
  }
})

test('what is no schema is refused when the store is opened', async () => {
  for (const [given, argument] of [
    [new Map(), 'options.schemas'],
    [{ placed: (value: unknown) => value }, 'options.schemas.placed'],
    [{ 'order placed': undefined }, 'options.schemas["order placed"]'],
    [{ placed: { '~standard': { version: 2, validate: () => ({}) } } }, 'options.schemas.placed'],
  ]) {
    await rejectedArgument(() => Store.memory({ schemas: given as never }), argument as string)
  }
})
