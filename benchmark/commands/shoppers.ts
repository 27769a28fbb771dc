// The workload of the order service: shoppers who take one order after another from placing to shipping.

import type { Command } from './domain.js'
import {
  addItem,
  type Order,
  type OrderEvent,
  orders,
  pay,
  place,
  removeItem,
  setAddress,
  ship,
} from './orders.js'
import type { Row } from './stores.js'

const commandsPerOrder = 10
const commandsBesideAdding = 5

const address = {
  name: 'Ada Lovelace',
  street: '12 Harbour Lane',
  city: 'Portsmouth',
  postcode: 'PO1 3AX',
  country: 'GB',
}

export type OrderCommand = Command<Order, OrderEvent>
type Decide = OrderCommand['decide']
type OrderRow = Row<OrderEvent>

export function itemOf(sku: string, nth: number) {
  const title = 'Stoneware mug, 350 ml, glazed in dark blue'
  return { sku, title, quantity: 1 + (nth % 3), priceCents: 990 + 100 * nth }
}

let orderCount = 0

/** The commands of a new order. No two orders of a run have the same entity. */
function newOrder(length: number): OrderCommand[] {
  const number = orderCount++
  const skuOf = (nth: number) => `sku-${(number * 31 + nth) % 5000}`
  const additions = Array.from({ length: length - commandsBesideAdding }, (_, nth): Decide => {
    const item = itemOf(skuOf(nth), nth)
    return (order) => addItem(order, item)
  })
  const decisions: Decide[] = [
    (order) => place(order, `customer-${number % 10_000}`),
    ...additions,
    (order) => removeItem(order, skuOf(0)),
    (order) => setAddress(order, address),
    (order) => pay(order, `payment-${number}`),
    (order) => ship(order, `parcel-${number}`),
  ]
  const entity = `order:${number}`
  return decisions.map((decide) => ({ entity, decide }))
}

/** The events that the commands of a new order would cause. */
export function rowsOfNewOrder(length = commandsPerOrder): OrderRow[] {
  const order = orders.fold.initial()
  return newOrder(length).map(({ entity, decide }, version) => {
    const event = decide(order)
    orders.fold.apply(order, event)
    return { entity, version, event }
  })
}

/** The commands of one shopper. */
export function* shopperCommands(): Generator<OrderCommand, never> {
  for (;;) yield* newOrder(commandsPerOrder)
}

/** The events of one shopper. */
export function* shopperRows(): Generator<OrderRow, never> {
  for (;;) yield* rowsOfNewOrder()
}
