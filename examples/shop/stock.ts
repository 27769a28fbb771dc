// The stock: how many of an item are left, and who gets them.
import type { Consumer, Fold, RecordedEvent, Store } from 'tetralog'
import type { ShopEvent } from './events.js'

function countAfter(count: number, event: RecordedEvent<ShopEvent>): number {
  if (event.fact === 'delivered') return count + event.payload.quantity
  if (event.fact === 'reserved') return count - event.payload.quantity
  if (event.fact === 'released') return count + event.payload.quantity
  return count
}

/** The number of an item that nobody has ordered. */
const free: Fold<number, ShopEvent> = {
  name: 'free',
  revision: 1,
  decrypt: false,
  initial: () => 0,
  apply: countAfter,
}

/** A read model in memory: what is left of each item. */
export const levels: Fold<Map<string, number>, ShopEvent> = {
  name: 'levels',
  revision: 1,
  facts: ['delivered', 'reserved', 'released'],
  initial: () => new Map(),
  apply: (items, event) => {
    const item = event.entity.slice('item:'.length)
    items.set(item, countAfter(items.get(item) ?? 0, event))
  },
}

/** Adds to the stock. A repeated command adds nothing. */
export async function deliver(
  store: Store<ShopEvent>,
  item: string,
  quantity: number,
  command: string,
): Promise<void> {
  await store.append({
    entity: `item:${item}`,
    fact: 'delivered',
    payload: { quantity },
    id: command,
  })
}

/**
 * Answers each order: confirmed if enough is left, otherwise rejected.
 *
 * The reservation and the answer are one append, so that there is never one without the other. It depends on the
 * item's events: if another order takes some of them meanwhile, the store decides again.
 */
export function answerOrders(store: Store<ShopEvent>): Promise<Consumer> {
  return store.consume(
    'answers',
    { fact: 'placed' },
    async ({ entity: order, payload }, { execute }) => {
      const item = `item:${payload.item}`
      await execute(free, [{ entity: { exact: item } }], (count) => {
        if (count < payload.quantity) {
          return { entity: order, fact: 'rejected', payload: { reason: `${count} left` } }
        }
        return [
          { entity: item, fact: 'reserved', payload: { order, quantity: payload.quantity } },
          { entity: order, fact: 'confirmed' },
        ]
      })
    },
    {
      from: 'start',
      distribute: true,
      leaseMs: 2000,
      concurrency: 8,
      onParked: ({ event, error }) => console.error(event.entity, error),
    },
  )
}
