// Everything that can happen in the shop. Its entities are called `item:NAME`, `order:ID` and `customer:NAME`.
import type { Personal, WithPersonal } from 'tetralog'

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

/** Events of a customer. */
export type CustomerEvent = { fact: 'forgotten' }

/**
 * The facts with personal data. Every order is encrypted with its customer's key, so a field that is added later is safe too. The
 * listed fields stay clear, so the stock is right after an erasure. A real shop would know its customers by opaque ids.
 */
export const personal = {
  placed: { subject: 'payload.customer', except: ['customer', 'item', 'quantity'] },
} as const satisfies Personal

/** The other facts with a payload. The store refuses any that is in neither list, so nobody can forget to decide. */
export const clear = ['delivered', 'reserved', 'released', 'rejected']

/** With the declaration in the type, code that reads an address without checking `erased` does not compile. */
export type ShopEvent = WithPersonal<ItemEvent | OrderEvent | CustomerEvent, typeof personal>
