// An id that its entity already has: a repeat is a duplicate, and any other event is refused.
import { randomUUID } from 'node:crypto'
import { setTimeout } from 'node:timers/promises'
import { expect, test } from 'vitest'
import * as z from 'zod'
import {
  type NewEvent,
  type RecordedEvent,
  type Store,
  type StoreOptions,
  type TetralogError,
  uuidFrom,
} from '../../index.js'
import { encryptingStore } from '../helpers/encryption.js'
import { rejected } from '../helpers/refusals.js'
import { memoryStore, WAY } from '../helpers/stores.js'

const id = uuidFrom('payment-17')
const NOTED = { entity: 'order:2', fact: 'noted', id }
const PAID = { entity: 'order:1', fact: 'paid', id, payload: { cents: 500, card: 'visa' } }
const RESPELLED = {
  contentType: 'application/json',
  payload: Buffer.from('{ "card": "\\u0076isa", "cents": 5e2 }'),
}

const conflictOf = (store: Store, events: NewEvent | NewEvent[]) =>
  rejected(() => store.append(events), 'ERR_ID_CONFLICT') as Promise<
    TetralogError<'ERR_ID_CONFLICT'>
  >

test.each([
  { fact: 'refunded' },
  { payload: { cents: 200, card: 'visa' } },
  { payload: { cents: 500 } },
  { payload: JSON.stringify(PAID.payload) },
  { payload: undefined },
])('an event with %o is refused, with the first receipt', async (change) => {
  const store = await memoryStore()
  await store.append({ entity: 'order:1', fact: 'placed' })
  const first = await store.append([NOTED, PAID])
  const error = await conflictOf(store, [NOTED, { ...PAID, ...change }])
  expect(error).toMatchObject({ entity: 'order:1', id, index: 1, written: false })
  expect(error.receipt).toEqual({ ...first, duplicate: true })
  expect(await store.head()).toBe(2)
})

test('appends that are made together, or synchronously, are compared too', async () => {
  const store = await memoryStore()
  const other = { ...PAID, fact: 'refunded' }
  await Promise.all([store.append(PAID), conflictOf(store, other)])
  if (WAY !== 'connected') expect(() => store.appendSync(other)).toThrow('with another fact')
})

test('a repeat may spell its JSON otherwise, and have other metadata, tags and time', async () => {
  const store = await memoryStore()
  await store.append(PAID)
  const later = { metadata: { attempt: 2 }, tags: ['retried'], clock: new Date(0) }
  for (const change of [RESPELLED, later])
    expect(await store.append({ ...PAID, ...change })).toMatchObject({ duplicate: true })
})

test('a redacted payload is not compared, but its fact is', async () => {
  const store = await memoryStore()
  await store.append(PAID)
  await store.redact('order:1', { members: ['card'] })
  for (const step of [() => {}, () => store.compact()]) {
    await step()
    expect(await store.append(PAID)).toMatchObject({ duplicate: true })
    await conflictOf(store, { ...PAID, fact: 'refunded' })
  }
})

test('a command whose event has a used id is refused, but one with a used id of its own is not', async () => {
  const store = await memoryStore()
  const count = { initial: () => 0, apply: (events: number) => events + 1 }
  await store.append(PAID)
  await rejected(
    () => store.execute(count, 'order:1', () => ({ fact: 'refunded', id })),
    'ERR_ID_CONFLICT',
  )
  const run = (fact: string) => store.execute(count, 'order:1', () => ({ fact }), { id })
  const { receipt } = await run('approved')
  expect((await run('rejected')).receipt).toEqual({ ...receipt, duplicate: true })
})

test.each([{ subject: 'ada' }, { subject: 'ada', except: ['cents'] }])(
  'the plaintext of an event with encrypt: %o is compared until its subject is erased',
  async (encrypt) => {
    const { store } = await encryptingStore()
    const secret = { ...PAID, encrypt }
    const first = await store.append([NOTED, secret])
    for (const change of [{}, RESPELLED])
      expect(await store.append([NOTED, { ...secret, ...change }])).toMatchObject({
        duplicate: true,
      })
    const other = { ...secret, payload: { cents: 500, card: 'amex' } }
    for (const event of [other, { ...secret, encrypt: { subject: 'bob' } }]) {
      const error = await conflictOf(store, [NOTED, event])
      expect(error).toMatchObject({ entity: 'order:1', index: 1, stored: [true, true] })
      expect(error.receipt).toEqual({ ...first, duplicate: true })
    }
    await expect(store.import([other])).rejects.toThrow('the same id, but another fact or payload')
    await store.erase('ada')
    expect(await store.append([NOTED, other])).toMatchObject({ duplicate: true })
  },
)

test('the last plaintext of a large append is compared', async () => {
  const { store } = await encryptingStore()
  const events = (last: string) =>
    Array.from({ length: 3000 }, (_, nth) => ({
      ...{ entity: 'a', fact: 'f', id: uuidFrom(`${nth}`) },
      ...(nth === 2999
        ? { payload: last, encrypt: { subject: 'ada' } }
        : { tags: ['x'.repeat(250)] }),
    }))
  await store.append(events('first'))
  expect(await store.append(events('first'))).toMatchObject({ duplicate: true })
  expect(await conflictOf(store, events('second'))).toMatchObject({ index: 2999 })
})

test('a payload in the clear is compared with an encrypted one', async () => {
  const { store } = await encryptingStore()
  await store.append({ ...PAID, encrypt: { subject: 'ada' } })
  expect(await store.append(PAID)).toMatchObject({ duplicate: true })
  for (const payload of [{ cents: 200, card: 'visa' }, 'text', new Uint8Array(1), undefined])
    await conflictOf(store, { ...PAID, payload })
  if (WAY === 'connected') return
  const other = { ...PAID, payload: {} }
  expect(() => store.appendSync(other)).toThrow('with another payload')
})

test('close() finishes the repeats that are pending, and refuses later appends', async () => {
  const { store } = await encryptingStore()
  const secret = { ...PAID, encrypt: { subject: 'ada' } }
  await store.append(secret)
  const appends = [secret, { ...secret, payload: {} }].map((event) => store.append(event))
  const closing = store.close()
  const results = await Promise.allSettled([...appends, store.append(NOTED), closing])
  expect(results).toMatchObject([
    { value: { duplicate: true } },
    { reason: { code: 'ERR_ID_CONFLICT' } },
    { reason: { code: 'ERR_CLOSED' } },
    { status: 'fulfilled' },
  ])
})

const paid = z.object({ cents: z.number(), card: z.string() })
const schemasWith = (schema: z.ZodType) => ({ paid: schema, noted: z.undefined() })
const supplying = (currency: string) => ({
  writes: { paid: ['currency'] },
  apply: ({ fact, payload }: RecordedEvent) =>
    fact === 'paid' ? { currency, ...Object(payload) } : undefined,
})
const withCurrency = schemasWith(paid.extend({ currency: z.string().default('EUR') }))

const DEPLOYMENTS: [string, StoreOptions, object][] = [
  ['a new default', { schemas: withCurrency, upcast: supplying('EUR') }, PAID.payload],
  [
    'a default that old events lack',
    { schemas: withCurrency, upcast: supplying('DEM') },
    PAID.payload,
  ],
  ['a new field', { upcast: supplying('EUR') }, { ...PAID.payload, currency: 'EUR' }],
  ['a rename', { formerly: { paid: { brand: 'card' } } }, { cents: 500, brand: 'visa' }],
  ['a removed field', { schemas: schemasWith(paid.omit({ card: true })) }, PAID.payload],
]

test.each(
  DEPLOYMENTS.flatMap((one) => [
    [...one, undefined] as const,
    [...one, { subject: 'ada' }] as const,
  ]),
)('a retry is a duplicate after %s (%#)', async (_, options, payload, encrypt) => {
  const { store: old, open } = await encryptingStore()
  const event = { ...PAID, ...(encrypt && { encrypt }) }
  const first = await old.append([event, NOTED])
  await old.close()
  const store = await open(options)
  const retry = [{ ...event, payload }, NOTED]
  expect(await store.append(retry)).toEqual({ ...first, duplicate: true })
  if (WAY !== 'connected' && !encrypt)
    expect(store.appendSync(retry)).toEqual({ ...first, duplicate: true })
  await conflictOf(store, [{ ...event, payload: { ...payload, cents: 1 } }, NOTED])
  const otherFact = [retry[0] as NewEvent, { ...NOTED, fact: 'paid', payload: PAID.payload }]
  expect(await conflictOf(store, otherFact)).toMatchObject({ index: 1 })
  const pending = store.append(retry)
  await store.close()
  expect(await pending).toMatchObject({ duplicate: true })
})

test('a retry is a duplicate although its schema fills in a time and a random value', async () => {
  const stamp = z.object({
    at: z.number().default(Date.now),
    key: z.string().default(() => randomUUID()),
  })
  const { store } = await encryptingStore({
    schemas: schemasWith(paid.extend({ stamp: stamp.prefault({}) })),
  })
  const first = await store.append(PAID)
  await setTimeout(3)
  expect(await store.append(PAID)).toEqual({ ...first, duplicate: true })
  if (WAY !== 'connected') expect(store.appendSync(PAID)).toMatchObject({ duplicate: true })
  for (const change of [{ cents: 1 }, { stamp: { key: 'mine' } }])
    await conflictOf(store, { ...PAID, payload: { ...PAID.payload, ...change } })
})

test('a constant default differs from the value that the first append has named', {
  tags: 'slow',
}, async () => {
  const { store } = await encryptingStore({ schemas: withCurrency })
  await store.append({ ...PAID, payload: { ...PAID.payload, currency: 'USD' } })
  await conflictOf(store, PAID)
})

test('a payload is compared as it was during the call', async () => {
  const { store } = await encryptingStore({ upcast: supplying('EUR') })
  await store.append(PAID)
  const payload = { ...PAID.payload, cents: 1 }
  const appending = store.append({ ...PAID, payload })
  payload.cents = 500
  await expect(appending).rejects.toMatchObject({ code: 'ERR_ID_CONFLICT' })
})
