// The option `transaction`: its client, its events, and the options of programs that do not use it.
import type pg from 'pg'
import { expectTypeOf } from 'vitest'
import type {
  AppendOptions,
  ExecuteOptions,
  Fold,
  Store,
  TransactionClient,
  TransactionFunction,
} from '../../index.js'
import { postgresJournal } from '../../src/cluster/journals/postgres.js'

type OrderEvent = { fact: 'placed'; payload: { total: number } } | { fact: 'paid' }

declare const store: Store<OrderEvent>
declare const untyped: Store
declare const total: Fold<number, OrderEvent>
declare const pool: pg.Pool
const paid = { entity: 'order:1', fact: 'paid' } as const

export function settings() {
  postgresJournal({ connectionString: '', name: 'shop', pool })
  // @ts-expect-error: a single client is no pool.
  postgresJournal({ connectionString: '', name: 'shop', pool: {} as pg.Client })
}

export async function parameters() {
  await store.append(paid, {
    async transaction(sql, events) {
      expectTypeOf(sql).toEqualTypeOf<TransactionClient>()
      const { rows } = await sql.query<{ id: string }>('SELECT $1 AS id', ['1'])
      expectTypeOf(rows).toEqualTypeOf<{ id: string }[]>()
      for (const event of events) {
        expectTypeOf(event.fact).toEqualTypeOf<'placed' | 'paid'>()
        if (event.fact === 'placed') expectTypeOf(event.payload.total).toBeNumber()
      }
    },
  })
  await store.execute(total, 'order:1', () => ({ fact: 'paid' }), {
    transaction: (_, [first]) =>
      expectTypeOf(first?.fact).toEqualTypeOf<'placed' | 'paid' | undefined>(),
  })
  await untyped.execute(total, 'order:1', () => ({ fact: 'paid' }), {
    transaction: (_, [first]) =>
      expectTypeOf(first?.fact).toEqualTypeOf<'placed' | 'paid' | undefined>(),
  })
  await store.consume('mail', {}, (_, { append }) =>
    append(paid, {
      step: 'one',
      transaction: (_, [first]) => first?.fact satisfies string | undefined,
    }),
  )
}

export async function ownClientType() {
  const insert = (sql: pg.PoolClient) => sql.query({ text: 'SELECT 1', rowMode: 'array' })
  insert satisfies TransactionFunction<OrderEvent>
  await store.append(paid, { transaction: insert })
  await store.execute(total, 'order:1', () => ({ fact: 'paid' }), { transaction: insert })
  // @ts-expect-error: it is no client.
  await store.append(paid, { transaction: (sql: string) => sql })
  // @ts-expect-error: it cannot wait.
  store.appendSync(paid, { transaction: insert })
}

export async function optionsWithoutEventType(append: AppendOptions, execute: ExecuteOptions) {
  await store.append(paid, append)
  await store.execute(total, 'order:1', () => ({ fact: 'paid' }), execute)
  await untyped.execute(total, 'order:1', () => ({ fact: 'paid' }), execute)
  append = {} as AppendOptions<OrderEvent>
  await untyped.append(paid, append)
}
