// Payloads that are checked by schemas when they are appended.
import { Readable } from 'node:stream'
import { setTimeout as wait } from 'node:timers/promises'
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
    expect(error.message).toMatch(/^events\[1]\.payload\.lines\[0]\.count does not fit .* number/)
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
  const euros = z.object({ amount: z.number().transform((amount) => amount * 100) })

  test.each([euros, euros.refine(async () => true)])('comes back unchanged (%#)', async (paid) => {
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
  await old.append({ ...placed, payload: { sum: 1 } })
  await old.append({ ...placed, fact: 'unknown' })
  await old.close()
  await using store: Store = await Store.open(path, { schemas })
  const events = await store.all().toArray()
  expect(events.map(({ payload }) => payload)).toEqual([{ sum: 1 }, undefined])
})

describe('a schema that answers with a promise', () => {
  const later = {
    // Its answers are always promises.
    placed: yup.object({ total: yup.number().required(), currency: yup.string().default('EUR') }),
    // Asks a service, say.
    counted: z.number().refine(async (count) => {
      await wait(20)
      return count < 5
    }),
    paid: z.undefined(),
  }

  test('lets its append wait, and no other', async () => {
    await using store: Store = await Store.memory({ schemas: later })
    const slow = store.append({ ...placed, fact: 'counted', payload: 1 }, { expect: 'none' })
    const quick = await store.append({ entity: 'order:2', fact: 'paid' })
    expect([quick.position, (await slow).position]).toEqual([0, 1])
    await store.append([
      { ...placed, payload: { total: 3 } },
      { ...placed, fact: 'paid' },
    ])
    const payloads = (await store.stream('order:1').toArray()).map(({ payload }) => payload)
    expect(payloads).toEqual([1, { total: 3, currency: 'EUR' }, undefined])
  })

  test('refuses what does not fit, in an append of any size', { tags: 'slow' }, async () => {
    await using store: Store = await Store.memory({ schemas: later })
    const paid = Array.from({ length: 5000 }, () => ({ ...placed, fact: 'paid' }))
    await rejectedArgument(
      () => store.append([...paid, { ...placed, payload: { total: 'x' } }]),
      'events[5000].payload.total',
    )
    await rejectedArgument(
      () => store.append({ ...placed, fact: 'counted', payload: 7 }),
      'events[0].payload',
    )
    expect(await store.head()).toBe(-1)
    await store.append([...paid, { ...placed, payload: { total: 1 } }])
    expect(await store.head()).toBe(5000)
  })

  test('is refused by its name where nobody waits for it', async () => {
    await using store: Store = await Store.memory({ schemas: later })
    const event = { ...placed, payload: { total: 3 } }
    refusedArgument(() => store.appendSync(event), 'options.schemas.placed')
    await store.append(event)
    await rejectedArgument(
      () => store.delete('order:1', { append: event }),
      'options.schemas.placed',
    )
  })

  test('is waited for by close(), in an append of any size', async () => {
    const paid = Array.from({ length: 5000 }, () => ({ ...placed, fact: 'paid' }))
    const counted = { ...placed, fact: 'counted', payload: 1 }
    for (const events of [[counted], [...paid, counted]]) {
      const store: Store = await Store.memory({ schemas: later })
      const [{ count }] = await Promise.all([store.append(events), store.close()])
      expect(count).toBe(events.length)
    }
  })

  test('may read the store while that closes', async () => {
    const unique = z.string().refine(async (name) => {
      await wait(5)
      return !(await store.exists(name))
    })
    const store: Store = await Store.memory({ schemas: { placed: unique } })
    const [{ count }] = await Promise.all([
      store.append({ ...placed, payload: 'a' }),
      store.close(),
    ])
    expect(count).toBe(1)
  })

  test('may be of any library, but must answer with a value or issues', async () => {
    const answering = (answer: unknown) => ({
      '~standard': {
        version: 1,
        // biome-ignore lint/suspicious/noThenProperty: it stands for the promise of another library
        validate: () => ({ then: (take?: (one: unknown) => void) => take?.(answer) }),
      },
    })
    const given = {
      good: answering({ value: 2 }),
      bad: answering({ issues: [{ message: 'no' }] }),
      odd: answering({}),
    }
    await using store: Store = await Store.memory({ schemas: given as never })
    const append = (fact: string) => () => store.append({ ...placed, fact, payload: 1 })
    await append('good')()
    await rejectedArgument(append('bad'), 'events[0].payload')
    await rejectedArgument(append('odd'), 'options.schemas.odd')
    expect((await store.all().toArray()).map(({ payload }) => payload)).toEqual([2])
  })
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
