// The shop as a service: a store, a read model, consumers, and a server that people and programs talk to.
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import type { Store } from 'tetralog'
import type { ShopEvent } from './events.js'
import { overview } from './overview.js'
import { answer } from './requests.js'
import { answerOrders } from './stock.js'
import { cancelUnpaid } from './unpaid.js'

/** Short enough to watch an order being cancelled. A real shop would wait for days. */
const PAY_WITHIN_MS = Number(process.env.SHOP_PAY_WITHIN_MS ?? 60_000)

export interface Shop {
  readonly port: number
  /** Answers the requests that have come, finishes the orders that are being handled, and closes the store. */
  close(): Promise<void>
}

export async function openShop(store: Store<ShopEvent>, port: number): Promise<Shop> {
  const view = store.project(overview)
  // Each process answers a share of the orders.
  await answerOrders(store)
  // One process runs the timers, and the others stand by.
  await cancelUnpaid(store, PAY_WITHIN_MS)

  const stopping = new AbortController()
  const shop = { store, view, stopping: stopping.signal }
  const server = createServer((request, response) => void answer(shop, request, response))
  server.listen(port, '127.0.0.1')
  await once(server, 'listening')

  return {
    port: (server.address() as AddressInfo).port,
    async close() {
      const closed = once(server, 'close')
      server.close()
      stopping.abort() // ends the streams of live events, which would never end on their own
      await closed
      await store.close()
    },
  }
}
