// The types of 'tetralog/sql' and 'tetralog/client', in programs that the compiler must accept.
import type pg from 'pg'
import { expectTypeOf } from 'vitest'
import type { Fold, Store } from '../../index.js'
import { type Client, connect } from '../../src/client/index.js'
import { projectInto, type SqlAdapter } from '../../src/sql/index.js'

type OrderEvent = { fact: 'placed'; payload: { total: number } } | { fact: 'paid' }

export async function sql(
  store: Store<OrderEvent>,
  untyped: Store,
  pool: pg.Pool,
  adapter: SqlAdapter<{ own: true }>,
) {
  const common = { name: 'orders', reset() {}, remove() {} }
  await projectInto(store, pool, {
    ...common,
    match: { entity: { prefix: 'order:' }, fact: 'placed' },
    apply(sql, event) {
      expectTypeOf(sql).toEqualTypeOf<pg.PoolClient>()
      expectTypeOf(event.payload).toEqualTypeOf<{ total: number }>()
    },
  })
  await projectInto(store, adapter, {
    ...common,
    apply(sql, event) {
      expectTypeOf(sql).toEqualTypeOf<{ own: true }>()
      expectTypeOf(event.fact).toEqualTypeOf<'placed' | 'paid'>()
    },
  })
  await projectInto(untyped, pool, {
    ...common,
    match: { fact: 'any' },
    apply: (_, event) => expectTypeOf(event.payload).toBeUnknown(),
  })
  await projectInto(untyped, pool, {
    ...common,
    match: untyped.query<OrderEvent>().fact('placed'),
    apply: (_, event) => event.payload.total,
  })
  await projectInto(store, pool, {
    ...common,
    match: { fact: 'placed' },
    applyBatch(sql, events) {
      expectTypeOf(sql).toEqualTypeOf<pg.PoolClient>()
      expectTypeOf(events.map(({ payload }) => payload)).toEqualTypeOf<{ total: number }[]>()
    },
    onRetry: ({ event }) => expectTypeOf(event?.fact).toEqualTypeOf<'placed' | undefined>(),
  })
  // @ts-expect-error: only one of them would be called.
  await projectInto(store, pool, { ...common, apply() {}, applyBatch() {} })
  // @ts-expect-error: nothing applies the events.
  await projectInto(store, pool, common)
  // @ts-expect-error: the store has no such fact.
  await projectInto(store, pool, { ...common, match: { fact: 'payed' }, apply() {} })
  // @ts-expect-error: the tables could not follow a deletion.
  await projectInto(store, pool, { name: 'orders', reset() {}, apply() {} })
  // @ts-expect-error: a single client is no pool.
  await projectInto(store, {} as pg.Client, { ...common, apply() {} })
}

export async function client(total: Fold<number, OrderEvent>) {
  type Shared = 'append' | 'stream' | 'query' | 'latest' | 'subscribe' | 'load' | 'execute'
  expectTypeOf<Pick<Client<OrderEvent>, Shared>>().toEqualTypeOf<Pick<Store<OrderEvent>, Shared>>()
  const orders = connect<OrderEvent>('/events', { token: async () => 'token' })
  orders satisfies Client<OrderEvent>
  orders.subscribe({ fact: 'placed' }, { decrypt: false })
  for await (const { payload } of orders.subscribe({ fact: 'placed' }))
    expectTypeOf(payload.total).toBeNumber()
  expectTypeOf(
    (await orders.execute(total, 'order:1', () => ({ fact: 'paid' }))).state,
  ).toBeNumber()
  await orders.load(total, orders.query().entity({ prefix: 'order:' }))
  // @ts-expect-error: the payload is missing.
  await orders.append({ entity: 'order:1', fact: 'placed' })
}
