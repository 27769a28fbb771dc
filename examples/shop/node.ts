// One node of the shop. It needs only the database and the keys, so each could be on another machine, without a lasting disk.
import { Store } from 'tetralog'
import { postgresJournal } from 'tetralog/postgres'
import { clear, personal, type ShopEvent } from './events.js'
import { mailAnswers } from './mails.js'
import { openOrderTable } from './order-table.js'
import { openShop, type ShopSettings } from './service.js'

// ^C reaches the nodes too, but cluster.ts checks them one last time before it lets go.
process.on('SIGINT', () => {})
if (!process.connected) process.exit() // cluster.ts has ended while this module was loading
const toStop = new Promise((resolve) => process.on('disconnect', resolve).on('SIGTERM', resolve))

const connectionString = process.env.SHOP_JOURNAL as string
const name = process.env.SHOP_NAME as string
// The database holds the whole store, and also the vault with the customers' keys.
const store = await Store.open<ShopEvent>({
  journal: postgresJournal({ connectionString, name }),
  encryption: { keys: { env: 'SHOP_KEYS' }, personal, clear },
})
await mailAnswers(store, process.env.SHOP_OUTBOX as string)
const orders = await openOrderTable(store, connectionString, `${name}-orders`)
const shop = await openShop(
  store,
  orders,
  JSON.parse(process.env.SHOP_NODE as string) as ShopSettings,
)
if (process.connected) process.send?.('listening')

await toStop
await shop.close()
if (process.connected) process.disconnect?.()
