// Orders: what customers and the people in the warehouse can do with them.
import type { Fold, Store } from 'tetralog'
import type { OrderEvent, ShopEvent } from './events.js'

export type OrderStatus = 'unknown' | OrderEvent['fact']

export const status: Fold<OrderStatus, ShopEvent> = {
  name: 'status',
  revision: 1,
  decrypt: false,
  initial: () => 'unknown',
  apply: (before, { fact }) =>
    fact === 'delivered' || fact === 'reserved' || fact === 'released' || fact === 'forgotten'
      ? before
      : fact,
}

/** The error for a command that a rule of the shop forbids. */
export class Refused extends Error {}

export interface NewOrder {
  readonly customer: string
  readonly item: string
  readonly quantity: number
  /** Missing if the customer collects the order, or was erased. */
  readonly address?: string
}

/** Places an order. Its id is the command's, so a repeated command places one order. */
export async function place(store: Store<ShopEvent>, id: string, payload: NewOrder): Promise<void> {
  await store.append({ entity: `order:${id}`, fact: 'placed', payload, id })
}

/** Records the payment of an order that is confirmed, and not yet cancelled. */
export async function pay(store: Store<ShopEvent>, id: string, command: string): Promise<void> {
  await store.execute(
    status,
    `order:${id}`,
    (now) => {
      if (now !== 'confirmed') throw new Refused(`An order that is ${now} cannot be paid.`)
      return { fact: 'paid' }
    },
    { id: command },
  )
}

/** Ships an order, if it is paid. */
export async function ship(store: Store<ShopEvent>, id: string, command: string): Promise<void> {
  await store.execute(
    status,
    `order:${id}`,
    (now) => {
      if (now !== 'paid') throw new Refused(`An order that is ${now} cannot be shipped.`)
      return { fact: 'shipped' }
    },
    { id: command },
  )
}

export const idOf = (entity: string): string => entity.slice('order:'.length)

/** The read model of all orders, in SQLite or PostgreSQL. */
export interface OrderList {
  /** Returns the orders, oldest first. It waits for the table to catch up, so callers find their own writes. */
  read(): Promise<unknown[]>
  close(): Promise<void>
}
