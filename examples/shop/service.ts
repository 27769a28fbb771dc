// The shop as a service: a store, read models, consumers, and a server that people and programs talk to.
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { Store } from 'tetralog'
import type { ShopEvent } from './events.js'
import { serveEvents } from './live.js'
import type { OrderList } from './orders.js'
import { pageFor } from './page.js'
import { answer } from './requests.js'
import { answerOrders, levels } from './stock.js'
import { cancelUnpaid } from './unpaid.js'

/** Short enough to watch an order being cancelled. A real shop would wait for days. */
const PAY_WITHIN_MS = Number(process.env.SHOP_PAY_WITHIN_MS ?? 60_000)

export interface ShopSettings {
  readonly port: number
  /** The port at which this process serves the store to pages. Unlike the shop's, it cannot be shared. */
  readonly storePort: number
  /** These two ports of every process. A page turns to the next when one is down. */
  readonly ports: readonly number[]
  readonly storePorts: readonly number[]
  /** The file with the secret that signs tokens, the same for all processes. */
  readonly secret: string
}

export interface Shop {
  /** Answers the requests that have come, finishes the orders that are being handled, and closes the store. */
  close(): Promise<void>
}

const urlOf = (port: number): string => `http://127.0.0.1:${port}`

export async function openShop(
  store: Store<ShopEvent>,
  orders: OrderList,
  settings: ShopSettings,
): Promise<Shop> {
  const { port, storePort, ports, storePorts, secret } = settings
  const items = store.project(levels)
  // Each process answers a share of the orders.
  await answerOrders(store)
  // One process runs the timers, and the others stand by.
  await cancelUnpaid(store, PAY_WITHIN_MS)

  const origins = ports.flatMap((one) => [urlOf(one), `http://localhost:${one}`])
  const newToken = await serveEvents(store, storePort, origins, secret)
  const page = pageFor(ports.map(urlOf), storePorts.map(urlOf))
  const shop = { store, orders, items, origins, newToken, page }
  const server = createServer((request, response) => void answer(shop, request, response))
  server.listen(port, '127.0.0.1')
  await once(server, 'listening')

  return {
    async close() {
      const closed = once(server, 'close')
      server.close()
      await closed
      await orders.close()
      await store.close()
    },
  }
}
