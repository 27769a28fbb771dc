// One process of the shop. All are alike: none knows which of them writes the store.

import cluster from 'node:cluster'
import { Store } from 'tetralog'
import { clear, personal, type ShopEvent } from './events.js'
import { mailAnswers } from './mails.js'
import { openOrderList } from './order-list.js'
import { openShop, type ShopSettings } from './service.js'

// ^C reaches the workers too, before the SIGTERM of main.ts.
const toStop = new Promise((resolve) => process.on('SIGINT', resolve).on('SIGTERM', resolve))
const path = process.env.SHOP_STORE as string
const sharing = { shared: true, lockTimeoutMs: 30_000 }
const vault = await Store.open(`${path}-vault`, sharing)
const encryption = { keys: { env: 'SHOP_KEYS' }, vault, personal, clear }
const store = await Store.open<ShopEvent>(path, { ...sharing, encryption })
await mailAnswers(store, process.env.SHOP_OUTBOX as string)
const orders = await openOrderList(store, process.env.SHOP_ORDERS as string)
const shop = await openShop(
  store,
  orders,
  JSON.parse(process.env.SHOP_WORKER as string) as ShopSettings,
)
await toStop
await shop.close()
await vault.close()
cluster.worker?.disconnect()
