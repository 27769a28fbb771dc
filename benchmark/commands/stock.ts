// The hot entity: the stock of one product, from which all callers reserve. Every store runs this code.
import type { EventsOf } from 'tetralog'
import * as z from 'zod'
import type { Command, Domain } from './domain.js'

const schemas = {
  delivered: z.object({ quantity: z.int().positive() }),
  reserved: z.object({ quantity: z.int().positive(), order: z.string() }),
}

export type StockEvent = EventsOf<typeof schemas>

interface Stock {
  available: number
}

export const stock: Domain<Stock, StockEvent> = {
  schemas,
  fold: {
    name: 'stock',
    revision: 1,
    initial: () => ({ available: 0 }),
    apply(state, { fact, payload }) {
      state.available += fact === 'delivered' ? payload.quantity : -payload.quantity
      if (state.available < 0) throw new Error('More was reserved than had been delivered.')
    },
  },
}

let products = 0

/** Yields the commands on a new product. One that finds too little stock records a delivery instead. */
export function* reservations(): Generator<Command<Stock, StockEvent>, never> {
  const entity = `stock:${products++}`
  const quantity = 2
  for (let nth = 0; ; nth++) {
    const decide = ({ available }: Stock): StockEvent =>
      available < quantity
        ? { fact: 'delivered', payload: { quantity: 100 } }
        : { fact: 'reserved', payload: { quantity, order: `order:${nth}` } }
    yield { entity, decide }
  }
}
