// The workload of the suite `storage`: JSON events whose members repeat, and whose ids, amounts and texts do not.
import { type NewEvent, Store } from 'tetralog'
import { appendAhead, batchSize } from '../contenders/subjects.js'
import { randomNumbers } from '../workload.js'

/** Each entity has about this many events, spread over the whole log. */
export const eventsOfEntity = 50

export interface JsonEvent {
  readonly fact: string
  readonly payload: { readonly amount: number }
}

type Random = (below: number) => number

const pick = <T>(random: Random, all: readonly T[]): T => all[random(all.length)] as T
const hex = (random: Random, length: number): string =>
  Array.from({ length }, () => random(16).toString(16)).join('')

const facts = ['placed', 'confirmed', 'packed', 'shipped', 'delivered', 'paid']
const words =
  `the parcel was left with a neighbour because nobody answered please call before delivery invoice address
  differs from shipping customer asked for gift wrapping and later changed order item is out of stock until next week refund
  approved by support after damage report arrived two days late`.split(/\s+/)

/** Makes a payload of about 65 bytes. */
export const smallPayload = (random: Random) => ({
  amount: random(100_000),
  currency: pick(random, ['EUR', 'EUR', 'USD', 'GBP']),
  by: `user_${random(500)}`,
  step: random(12),
})

/** Makes a payload of about 2.3 kB, like the webhook of a shop. */
export function largePayload(random: Random) {
  const customer = `https://shop.example.com/api/customers/${random(1e6)}`
  const itemOf = (product: number) => ({
    product: { id: product, url: `https://shop.example.com/api/products/${product}` },
    quantity: 1 + random(5),
    price: { net: random(20_000), taxRate: 0.19, currency: 'EUR' },
    warehouse: pick(random, ['north', 'south', 'central']),
    isGift: random(10) === 0,
  })
  return {
    ...smallPayload(random),
    request: hex(random, 32),
    customer: { url: customer, orders: `${customer}/orders`, addresses: `${customer}/addresses` },
    items: Array.from({ length: 6 + random(7) }, () => itemOf(random(5000))),
    note: Array.from({ length: random(100) }, () => pick(random, words)).join(' '),
  }
}

export const entityOf = (random: Random, count: number): string =>
  `order:${random(Math.ceil(count / eventsOfEntity))}`

export function* batchesOf(
  count: number,
  payloadOf: (random: Random) => JsonEvent['payload'],
): Generator<NewEvent[]> {
  const random = randomNumbers(1)
  for (let at = 0; at < count; at += batchSize) {
    yield Array.from({ length: Math.min(batchSize, count - at) }, () => ({
      entity: entityOf(random, count),
      fact: pick(random, facts),
      payload: payloadOf(random),
    }))
  }
}

export const workloadsOf = (events: number) => [
  { name: 'small', count: events, payloadOf: smallPayload },
  { name: 'large', count: Math.ceil(events / 10), payloadOf: largePayload },
]

/** Only sealed segments are compressed or become cold, and a compaction seals the newest one. */
export async function fillSealed(
  path: string,
  batches: Iterable<NewEvent[]>,
  segmentMaxBytes?: number,
): Promise<void> {
  await using store = await Store.open(path, { durability: 'none', segmentMaxBytes })
  await appendAhead(store, batches)
  await store.append({ entity: 'last', fact: 'deleted' })
  await store.delete('last')
  await store.compact()
}
