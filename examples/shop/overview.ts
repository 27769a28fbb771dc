// The read model behind the page: all orders, and what is left of each item.
import type { Fold } from 'tetralog'
import type { ShopEvent } from './events.js'
import type { NewOrder, OrderStatus } from './orders.js'

export interface Overview {
  readonly orders: Map<string, NewOrder & { status: OrderStatus }>
  readonly items: Map<string, number>
}

export const overview: Fold<Overview, ShopEvent> = {
  name: 'overview',
  initial: () => ({ orders: new Map(), items: new Map() }),
  apply: ({ orders, items }, event) => {
    const name = event.entity.slice(event.entity.indexOf(':') + 1)
    if (event.fact === 'delivered' || event.fact === 'reserved' || event.fact === 'released') {
      const { quantity } = event.payload
      const change = event.fact === 'reserved' ? -quantity : quantity
      items.set(name, (items.get(name) ?? 0) + change)
    } else if (event.fact === 'placed') {
      orders.set(name, { ...event.payload, status: 'placed' })
    } else if (event.fact === 'forgotten') {
      // The store rebuilds this state after an erasure, but another process may take a second to hear of that from the vault.
      for (const [id, { address: _, ...order }] of orders)
        if (order.customer === name) orders.set(id, order)
    } else {
      const order = orders.get(name)
      if (order !== undefined) order.status = event.fact
    }
  },
}
