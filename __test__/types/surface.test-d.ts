// Programs over all that a store offers. They must compile, errors included, and are not run.
import {
  copyState,
  type EventType,
  type Filter,
  type Fold,
  type Query,
  type QueryOptions,
  type Reading,
  type RecordedEvent,
  Store,
} from '../../index.js'

type ShopEvent =
  | { fact: 'placed'; payload: { customer: string; cents: number } }
  | { fact: 'paid'; payload: { payment: string } }
  | { fact: 'shipped' }

// A store that knows its events: nothing else needs a type argument.
const store = await Store.open<ShopEvent>('data')
await store.append({ entity: 'order:1', fact: 'placed', payload: { customer: 'ada', cents: 300 } })
// @ts-expect-error there is no such fact
await store.append({ entity: 'order:1', fact: 'payed' })
for await (const event of store.stream('order:1'))
  if (event.fact === 'placed') event.payload.cents.toFixed()
const newest = await store.latest('order:1')
if (newest?.fact === 'paid') newest.payload.payment.trim()
// @ts-expect-error a filter's fact is one of the store's
store.query({ fact: 'payed' })
for await (const event of store.query({ fact: 'paid', scope: 'org:acme/*' }))
  event.payload.payment.trim()
for await (const event of store.subscribe({ fact: ['placed', 'paid'] })) {
  if (event.fact === 'paid') event.payload.payment.trim()
  else event.payload.cents.toFixed()
  const place: string = event.checkpoint
  place.length
}

// An aggregate: the conflict loop is one call.
const order: Fold<'new' | 'placed' | 'paid', ShopEvent> = {
  name: 'order',
  initial: () => 'new',
  apply: (state, event) =>
    event.fact === 'placed' ? 'placed' : event.fact === 'paid' ? 'paid' : state,
}
const { state, version } = await store.execute(order, 'order:1', (state) => {
  if (state !== 'placed') return undefined
  return { fact: 'paid', payload: { payment: 'p-1' } }
})
state.length + version
await store.execute(
  order,
  'order:1',
  async (state) => (state === 'paid' ? [{ fact: 'shipped' }] : []),
  { id: '0197a3b0-0000-7000-8000-000000000001' },
)
// @ts-expect-error the payload is missing
await store.execute(order, 'order:1', () => ({ fact: 'placed' }))
// @ts-expect-error there is no such fact
await store.execute(order, 'order:1', () => ({ fact: 'payed' }))

// A decision over many entities: an e-mail address that only one customer may have.
type UserEvent = { fact: 'registered'; payload: { email: string } } | { fact: 'closed' }
const users = await Store.memory<UserEvent>()
const taken = { initial: () => 0, apply: (n: number) => n + 1 }
const email = 'ada@example.org'
await users.execute(taken, [{ fact: 'registered', payload: { email } }], (n) => {
  if (n > 0) throw new Error('taken')
  return { entity: 'user:7', fact: 'registered', payload: { email } }
})

// A fold in place, a read model, one's own writes in it.
const totals = store.project(
  {
    initial: () => new Map<string, number>(),
    apply: (sums, event) => {
      if (event.fact === 'placed') sums.set(event.payload.customer, event.payload.cents)
    },
  },
  { fact: 'placed' },
)
;(await totals.upTo()).get('ada')?.toFixed()
// @ts-expect-error Only `apply` may change the state.
totals.state.clear()
copyState(totals.state).set('ada', 0)

// A job for each event.
const mails = await store.consume(
  'mails',
  { fact: 'placed' },
  async (event, { append, execute, signal }) => {
    await fetch('http://127.0.0.1:1/mail', { method: 'POST', body: event.payload.customer, signal })
    await append({ entity: event.entity, fact: 'shipped' }, { step: 'ship' })
    await execute(order, event.entity, () => undefined)
  },
  { concurrency: 8, onParked: ({ event, error }) => console.error(event.position, error) },
)
await mails.upTo()
await mails.close({ timeoutMs: 1000 })

// Forgetting somebody.
await store.redact(
  { entity: { prefix: 'order:' }, payload: { customer: 'ada' } },
  { members: ['customer'] },
)
await store.delete('customer:ada')
await store.delete([store.query({ fact: 'placed' }), { fact: ['paid', 'shipped'] }])
// @ts-expect-error there is no such fact
await store.delete({ fact: 'payed' })
// @ts-expect-error there is no such fact
await store.redact([{ fact: 'payed' }], { members: ['customer'] })
const month = 30 * 24 * 3_600_000
await store.retention.set({ name: 'shipped', match: { fact: 'shipped' }, maxAgeMs: month })
await store.retention.set({ name: 'order', match: store.query(), behindSnapshot: 'order' })
// @ts-expect-error there is no such fact
await store.retention.set({ name: 'payed', match: { fact: 'payed' }, maxCount: 1 })
for await (const rule of store.retention.list()) await store.retention.delete(rule.name)
await store.load(order, 'order:1', { partial: true })
await store.execute(order, 'order:1', () => ({ fact: 'shipped' }), { partial: true })
await store.export('paid.ndjson', { match: { fact: 'paid' } })
// @ts-expect-error there is no such fact
await store.export('paid.ndjson', { match: { fact: 'payed' } })
// @ts-expect-error there is no such fact
await store.append([], { unless: { match: store.query({ fact: 'payed' }) } })

// A store without a type of its own works as today.
const plain = await Store.open('data')
await plain.append<ShopEvent>({ entity: 'a', fact: 'shipped' })
await plain.append({ entity: 'a', fact: 'anything', payload: 3 })
for await (const event of plain.stream<ShopEvent>('a'))
  if (event.fact === 'paid') event.payload.payment.trim()
await plain.execute(order, 'a', (state) =>
  state === 'new' ? { fact: 'placed', payload: { customer: 'x', cents: 1 } } : undefined,
)
await plain.delete({ fact: 'anything' })
await plain.consume<ShopEvent>('x', { fact: 'placed' }, (event) => {
  if (event.fact === 'placed') event.payload.cents.toFixed()
})
await plain.consume('y', plain.query<ShopEvent>({ fact: 'placed' }), (event) => event.entity)

await plain.execute(taken, plain.query<UserEvent>({ fact: 'registered' }), (n) =>
  n === 0 ? { entity: 'user:8', fact: 'closed' } : undefined,
)

// Where any store is wanted, one with a type fits.
const count = (any: Store) => any.query().count()
await count(store)
await count(plain)
const everything = async <E extends EventType>(of: Store<E>) => of.subscribe()
await everything(store)

// Programs of the release: one type argument, lists of filters, wrappers that are generic themselves.
const both: Query<ShopEvent> = plain.query<ShopEvent>([{ fact: 'placed' }, { fact: 'paid' }])
const unknownFacts: Filter[] = [{ fact: 'a' }]
const some: Query = plain.query(unknownFacts)
class Repository<E extends EventType> {
  constructor(readonly store: Store) {}
  all(entity: string): Reading<RecordedEvent<E>> {
    return this.store.stream<E>(entity)
  }
  find(filter: Filter<E>, options?: QueryOptions): Query<E> {
    return this.store.query<E>(filter, options)
  }
  facts(fact: E['fact']): Query<E> {
    return this.store.query<E>({ fact })
  }
}
const forget = <E extends EventType>(of: Store<E>, entity: string) => of.delete({ entity })
await forget(store, 'customer:1')
await new Repository<ShopEvent>(store).facts('paid').count()

export { both, some }
