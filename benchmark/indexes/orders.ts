// The workload of the suite `indexes`: orders with 256 bytes of JSON. Those of a customer are spread over the whole log.
import { batchSize } from '../contenders/subjects.js'

export const ordersOfCustomer = 10

const digits = (number: number): string => String(number).padStart(8, '0')

/** The customer of an order in a log of `count` events. The prime scatters neighbours. */
export const customerOf = (nth: number, count: number): string =>
  `c-${digits((nth * 1_000_003) % Math.floor(count / ordersOfCustomer))}`

function orderOf(nth: number, count: number, isTagged: boolean) {
  const id = customerOf(nth, count)
  const payload = {
    number: digits(nth),
    total: 1000 + (nth % 9000),
    currency: 'EUR',
    customer: { id, email: `${id}@example.com` },
    address: { street: '12 Harbour Lane', city: 'Portsmouth' },
    note: 'If nobody is at home, please leave the parcel with the closest neighbour',
  }
  return { entity: `shop:${nth % 10_000}`, fact: 'placed', tags: isTagged ? [id] : [], payload }
}

export type Order = ReturnType<typeof orderOf>

export function* batchesOfOrders(count: number, isTagged = false): Generator<Order[]> {
  for (let at = 0; at < count; at += batchSize) {
    const length = Math.min(batchSize, count - at)
    yield Array.from({ length }, (_, nth) => orderOf(at + nth, count, isTagged))
  }
}
