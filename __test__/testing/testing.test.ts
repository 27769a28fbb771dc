import { AssertionError } from 'node:assert'
import { expect, test } from 'vitest'
import { z } from 'zod'
import { type Delivery, RetryLater, type Store } from '../../index.js'
import { given } from '../../src/testing/index.js'
import { keys, personal, registered } from '../helpers/encryption.js'
import { hasTemporal } from '../helpers/temporal.js'

const placed = { entity: 'order:1', fact: 'placed', payload: { total: 30 } }
const paid = { entity: 'order:1', fact: 'paid' }
const invoiced = { entity: 'order:1', fact: 'invoiced' }
const count = { name: 'count', initial: () => 0, apply: (n: number) => n + 1 }

async function pay(store: Store): Promise<void> {
  const last = await store.latest('order:1')
  if (last === undefined) throw new Error('no such order')
  if (last.fact === 'placed')
    await store.append({ ...paid, payload: 1, tags: ['a', 'b'], clock: new Date(5) })
}

test('true expectations pass', async () => {
  const paying = given(placed).when(pay)
  await paying.appends(paid)
  await paying.appends([{ payload: 1, tags: ['b', 'a'], clock: new Date(5), version: 1 }])
  await paying.folds(count, 'order:1', 2)
  await given([placed, paid]).when(pay).appends()
  await given()
    .when(pay)
    .rejects(/no such order/)
  await given()
    .with({ schemas: { placed: z.string() } })
    .when(placed)
    .rejects({ code: 'ERR_INVALID_ARGUMENT' })
})

test.runIf(hasTemporal)('Temporal values in a state are compared by their content', async () => {
  const on = (day: number) => ({ days: [new Temporal.PlainDate(2030, 1, day)] })
  const due = { initial: () => on(1), apply: () => on(2) }
  await given(placed).folds(due, 'order:1', on(2))
  await expect(given(placed).folds(due, 'order:1', on(3))).rejects.toThrow(/2030-01-03/)
})

test.each([
  () => given(placed).when(pay).appends(),
  () => given(placed).when(pay).appends(paid, paid),
  () =>
    given(placed)
      .when(pay)
      .appends({ ...paid, payload: 2 }),
  () => given(placed).when(pay).rejects(),
  () => given().when(pay).rejects(/other/),
  () => given(placed).folds(count, 'order:1', 2),
  () => given().when(placed).twice().appends(),
])('a false expectation fails: %#', async (run) => {
  await expect(run()).rejects.toThrow(AssertionError)
})

test.each([
  { payload: Buffer.from('a') },
  { payload: { at: new URL('https://example.org/0') } },
  { payload: { a: 1, b: undefined } },
  { payload: Buffer.from('{"a":1}'), contentType: 'application/json' },
  { metadata: Buffer.from('a') },
  { metadata: { at: new URL('https://example.org/0') } },
  { id: '0192F0C1-0000-7000-8000-00000000000A' },
  { id: undefined, scope: undefined, contentType: undefined },
])('an event is expected as it was appended: %o', async (fields) => {
  const event = { ...paid, ...fields }
  await given()
    .when((store) => store.append(event))
    .appends(event)
})

test("a payload is expected as a schema's input or output, and no other passes", async () => {
  const schemas = { paid: z.object({ n: z.number().transform((n) => n * 100) }) }
  const paying = given()
    .with({ schemas })
    .when((store) =>
      store.append({
        ...paid,
        payload: { n: 1 },
        metadata: { at: new URL('https://example.org/0') },
      }),
    )
  for (const n of [1, 100]) await paying.appends({ payload: { n } })
  await paying.appends({ metadata: { at: new URL('https://example.org/0') } })
  for (const other of [
    { payload: { n: 2 } },
    { payload: { n: 1n } },
    { payload: undefined },
    { metadata: { at: new URL('https://example.org/1') } },
  ])
    await expect(paying.appends(other)).rejects.toThrow(AssertionError)
})

test('time passes between the history and the action', async () => {
  await given(placed)
    .after(5000)
    .when(async (store, time) =>
      store.append({
        ...paid,
        payload: Number(time.now) - Number((await store.event(0))?.recordedAt),
      }),
    )
    .appends({ payload: 5000 })
})

test.each([false, true])(
  'consumers run until they are done, and twice() finds a repeated append (distribute: %s)',
  async (distribute) => {
    const start = (isIdempotent: boolean) => async (store: Store) => {
      await store.consume(
        'mails',
        { fact: 'invoiced' },
        ({ entity }, { append }) => append({ entity, fact: 'mailed' }),
        { from: 'start' },
      )
      await store.consume(
        'invoices',
        { fact: 'placed' },
        (_, delivery) => (isIdempotent ? delivery : store).append(invoiced),
        { from: 'start', distribute },
      )
    }
    const scenario = given(placed).when(placed).twice()
    await scenario.with({ start: start(true) }).appends(invoiced, { fact: 'mailed' })
    await expect(scenario.with({ start: start(false) }).appends()).rejects.toThrow(
      /event was redelivered/,
    )
  },
)

test('a handler that fails or loops fails the test', { tags: 'slow' }, async () => {
  const run = (handler: (store: Store) => unknown) =>
    given()
      .with({ start: (store) => store.consume('c', {}, () => handler(store), { from: 'start' }) })
      .when(placed)
      .appends()
  await expect(run(() => Promise.reject(new Error('broken')))).rejects.toThrow('broken')
  await expect(run((store) => store.append(paid))).rejects.toThrow(/do not stop/)
})

test('a scenario that is awaited without a check fails the test', async () => {
  await expect(async () => await given(placed).when(pay)).rejects.toMatchObject({
    code: 'ERR_INVALID_ARGUMENT',
    message: expect.stringContaining('end it with appends()'),
  })
  const start = await Promise.resolve(given(placed))
  await start.when(pay).appends(paid)
})

test.each([false, true])(
  'after() drives timers and RetryLater (distribute: %s)',
  async (distribute) => {
    const start = (store: Store) => {
      let isLimited = true
      const handler = (_: unknown, { append }: Delivery) => {
        if (!isLimited) return append(invoiced)
        isLimited = false
        throw new RetryLater(500)
      }
      return store.consume('c', { fact: 'placed' }, handler, {
        from: 'start',
        distribute,
        due: { afterMs: 1000 },
      })
    }
    const scenario = given(placed).with({ start })
    await scenario.after(999).appends()
    await scenario.after(1000).after(499).appends()
    await scenario.after(1000).after(500).appends(invoiced)
  },
)

test('twice() drops no pending timer, which would warn', async () => {
  const timers = [3000, -3000].map((days, nth) => ({
    entity: `e${nth}`,
    fact: 'set',
    payload: { at: Date.now() + days * 86_400_000 },
  }))
  const fired: string[] = []
  const start = (store: Store) =>
    store.consume('c', { fact: 'set' }, ({ entity }) => void fired.push(entity), {
      from: 'start',
      due: { at: 'payload.at' },
    })
  await given(...timers)
    .with({ start })
    .after(1)
    .twice()
    .appends()
  expect(fired).toEqual(['e1', 'e1'])
})

test('the tags of a declared event are compared without its entries in the blind index', async () => {
  const event = { ...registered('a', 'ada@example.com'), tags: ['vip'] }
  // The vault has to be of the kit's own class, which is the bundled one when the tests run from dist/.
  let KitStore!: typeof Store
  await given()
    .when((store) => {
      KitStore = store.constructor as typeof Store
    })
    .appends()
  await using vault = await KitStore.memory()
  await given()
    .with({ encryption: { keys, vault, personal } })
    .when((store) => store.append(event))
    .appends(event)
})
