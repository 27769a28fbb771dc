// Unpaid orders: a timer cancels them, so that their items can be sold to somebody else.
import type { Consumer, Store } from 'tetralog'
import type { ShopEvent } from './events.js'
import { status } from './orders.js'

/**
 * Each reservation is a timer, which outlasts a restart. Paying does not cancel it: the handler decides on the order's current
 * state, and decides again if a payment arrives meanwhile. So an order is never both paid and cancelled.
 */
export function cancelUnpaid(store: Store<ShopEvent>, afterMs: number): Promise<Consumer> {
  return store.consume(
    'unpaid',
    { fact: 'reserved' },
    async ({ entity: item, payload }, { execute }) => {
      await execute(status, [{ entity: { exact: payload.order } }], (now) => {
        if (now !== 'confirmed') return undefined
        return [
          { entity: item, fact: 'released', payload },
          { entity: payload.order, fact: 'cancelled' },
        ]
      })
    },
    { from: 'start', due: { afterMs } },
  )
}
