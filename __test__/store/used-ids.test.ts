// An id that its entity already has: a repeat is a duplicate, and any other event is refused.
import { expect, test } from 'vitest'
import { type NewEvent, type Store, type TetralogError, uuidFrom } from '../../index.js'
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
