// Everything that can happen in the shop. An item and an order are entities, called `item:NAME` and `order:ID`.

/** Events of an item. */
export type ItemEvent =
  | { fact: 'delivered'; payload: { quantity: number } }
  | { fact: 'reserved'; payload: { order: string; quantity: number } }
  | { fact: 'released'; payload: { order: string; quantity: number } }

/** Events of an order. */
export type OrderEvent =
  | {
      fact: 'placed'
      payload: { customer: string; item: string; quantity: number; address?: string }
    }
  | { fact: 'confirmed' }
  | { fact: 'rejected'; payload: { reason: string } }
  | { fact: 'paid' }
  | { fact: 'cancelled' }
  | { fact: 'shipped' }

export type ShopEvent = ItemEvent | OrderEvent
