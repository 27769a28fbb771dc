// Stores whose events are typed by schemas. The programs must compile, errors included, and are not run.
import { type } from 'arktype'
import * as v from 'valibot'
import * as z from 'zod'
import { type EventsOf, type Fold, Store, type StoreOptions } from '../../index.js'

type Equal<A, B> =
  (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false
function same<A, B>(..._: Equal<A, B> extends true ? [] : ['the types differ']): void {}

// One library for each fact: the store takes them side by side.
const schemas = {
  placed: z.object({
    total: z.number(),
    currency: z.string().default('EUR'),
    at: z
      .date()
      .transform((at) => at.toISOString())
      .optional(),
  }),
  paid: v.object({ payment: v.string() }),
  shipped: type({ to: 'string' }),
  closed: z.undefined(),
  scanned: z.instanceof(Uint8Array),
  noted: z.unknown(),
}

export async function dates(): Promise<void> {
  const event = { entity: 'coupon:1', fact: 'issued' } as const
  const checked = await Store.memory({ schemas: { issued: z.object({ at: z.coerce.date() }) } })
  // @ts-expect-error the schema returns a Date
  await checked.append({ ...event, payload: { at: '2030-01-01' } })

  type Tree = { name: string; children: Tree[] }
  type Issued = { fact: 'issued'; payload: { uses: { at?: Date }[] }; metadata?: { at: Date } }
  const typed = await Store.memory<Issued | { fact: 'grown'; payload: Tree }>()
  await typed.append({ ...event, payload: { uses: [{ at: '2030-01-01' }, {}] } })
  await typed.append({ ...event, fact: 'grown', payload: { name: 'a', children: [] } })
  // @ts-expect-error a Date would be read back as a string
  await typed.append({ ...event, payload: { uses: [{ at: new Date() }] } })
  // @ts-expect-error so would a Temporal value
  await typed.append({ ...event, payload: { uses: [] }, metadata: { at: Temporal.Now.instant() } })
  // @ts-expect-error also in metadata
  await typed.append({ ...event, payload: { uses: [] }, metadata: { at: new Date() } })
}

export async function collections(): Promise<void> {
  const event = { entity: 'team:1', fact: 'formed' } as const
  const checked = await Store.memory({ schemas: { formed: z.object({ ids: z.set(z.string()) }) } })
  // @ts-expect-error the schema returns a Set
  await checked.append({ ...event, payload: { ids: new Set(['a']) } })
  const typed = await Store.memory<{ fact: 'formed'; payload: { roles?: Map<string, number> } }>()
  await typed.append({ ...event, payload: {} })
  // @ts-expect-error JSON has no Map
  await typed.append({ ...event, payload: { roles: new Map<string, number>() } })
}

export async function everyCall(): Promise<void> {
  const store = await Store.open('data', { schemas, durability: 'interval' })

  // An append takes what the schema takes. Its default may be left out.
  await store.append({ entity: 'order:1', fact: 'placed', payload: { total: 3, at: new Date() } })
  await store.append([
    { entity: 'order:1', fact: 'closed' },
    { entity: 'order:1', fact: 'noted' },
    { entity: 'order:1', fact: 'noted', payload: [1], metadata: { by: 'ada' } },
  ])
  // @ts-expect-error there is no such fact
  await store.append({ entity: 'order:1', fact: 'payed', payload: { payment: 'p-1' } })
  // @ts-expect-error this fact has another payload
  await store.append({ entity: 'order:1', fact: 'placed', payload: { total: '3' } })
  // @ts-expect-error the payload is missing
  await store.append({ entity: 'order:1', fact: 'paid' })
  // @ts-expect-error this fact has no payload
  store.appendSync({ entity: 'order:1', fact: 'closed', payload: 1 })

  // A read gives what is stored: the default is there, and the schema has made text of the Date.
  for await (const { payload } of store.query({ fact: 'placed' })) {
    same<typeof payload.total, number>()
    same<typeof payload.currency, string>()
    same<typeof payload.at, string | undefined>()
  }
  for await (const event of store.stream('order:1')) {
    if (event.fact === 'paid') same<typeof event.payload, { payment: string }>()
    if (event.fact === 'shipped') same<typeof event.payload, { to: string }>()
    if (event.fact === 'closed') same<typeof event.payload, undefined>()
    if (event.fact === 'scanned') same<typeof event.payload, Uint8Array<ArrayBuffer>>()
    if (event.fact === 'noted') same<typeof event.payload, unknown>()
  }
  // @ts-expect-error there is no such fact
  store.query({ fact: 'payed' })
  for await (const event of store.subscribe({ fact: 'paid' })) event.payload.payment.trim()

  type ShopEvent = EventsOf<typeof schemas>
  const order: Fold<number, ShopEvent> = {
    initial: () => 0,
    apply: (total, event) => (event.fact === 'placed' ? total + event.payload.total : total),
  }
  await store.execute(order, 'order:1', (total) =>
    total === 0 ? { fact: 'placed', payload: { total: 3 } } : { fact: 'closed' },
  )
  // @ts-expect-error the payload is missing
  await store.execute(order, 'order:1', () => ({ fact: 'placed' }))
  await store.project(order, { fact: 'placed' }).upTo()

  await store.consume('mails', { fact: 'placed' }, async (event, { append }) => {
    event.payload.currency.trim()
    await append({ entity: event.entity, fact: 'shipped', payload: { to: 'Oslo' } })
    // @ts-expect-error there is no such fact
    await append({ entity: event.entity, fact: 'shiped', payload: { to: 'Oslo' } })
  })
}

export async function inMemory(): Promise<void> {
  const store = await Store.memory({ schemas: { paid: schemas.paid } })
  await store.append({ entity: 'order:1', fact: 'paid', payload: { payment: 'p-1' } })
  const newest = await store.latest('order:1')
  if (newest !== undefined) same<typeof newest.payload, { payment: string }>()
  const any: Store = store
  await any.query().count()
  // @ts-expect-error a schema follows Standard Schema
  await Store.memory({ schemas: { paid: { payment: 'string' } } })
}

// Types that say the same by hand fit, so that folds and functions for them stay as they are.
type PaidEvent = { fact: 'paid'; payload: { payment: string } }
declare const payments: Fold<number, PaidEvent>
declare function report(store: Store<PaidEvent>): void

export async function besideOtherTypes(): Promise<void> {
  const store = await Store.memory({ schemas: { paid: schemas.paid } })
  await store.execute(payments, 'order:1', (count) =>
    count > 0 ? undefined : { fact: 'paid', payload: { payment: 'p-1' } },
  )
  report(store)
}

// A type argument says what the events are, whatever the schemas take.
type OwnEvent = { fact: 'placed'; payload: { total: number }; metadata: { by: string } }

export async function withOwnTypes(options: StoreOptions): Promise<void> {
  const store = await Store.open<OwnEvent>('data', { schemas })
  for await (const event of store.all()) same<typeof event.metadata, { by: string }>()
  const plain = await Store.open('data', options)
  same<typeof plain, Store>()
}

export async function withoutSchemas(): Promise<void> {
  const store = await Store.open('data', { schemas: false })
  await store.append({ entity: 'a', fact: 'anything', payload: 1 })
  // @ts-expect-error: a schema must be synchronous
  await Store.open('data', { schemas: { paid: v.objectAsync({ payment: v.string() }) } })
}
