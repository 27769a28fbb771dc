// One node of the shop, with a copy of the store of its own. All are alike, and each could be on another machine.
import { type Journal, Store } from 'tetralog'
import { directoryJournal } from './directory-journal.js'
import { clear, personal, type ShopEvent } from './events.js'
import { mailAnswers } from './mails.js'
import { openShop, type ShopSettings } from './service.js'

export interface NodeSettings extends ShopSettings {
  readonly path: string
  readonly outbox: string
  readonly vault: string
  /** The address of PostgreSQL or NATS, or a directory. */
  readonly journal: string
  readonly name: string
}

/** Loads only the client that is needed, so the others need not be installed. */
async function journalOf({ journal, name }: NodeSettings): Promise<Journal> {
  if (/^postgres(ql)?:/.test(journal))
    return (await import('tetralog/postgres')).postgresJournal({ connectionString: journal, name })
  if (/^(nats|tls):/.test(journal))
    return (await import('tetralog/nats')).natsJournal({ servers: journal, name })
  return directoryJournal(journal)
}

// ^C reaches the nodes too, but cluster.ts checks them one last time before it lets go.
process.on('SIGINT', () => {})
if (!process.connected) process.exit() // cluster.ts has ended while this module was loading
const toStop = new Promise((resolve) => process.on('disconnect', resolve).on('SIGTERM', resolve))

const settings = JSON.parse(process.env.SHOP_NODE as string) as NodeSettings
// To keep the example short, the nodes share the vault's directory and claim that it is backed up. In production it would be a
// server with a bucket, or a node of another journal.
const vault = await Store.open(settings.vault, { shared: true })
const store = await Store.open<ShopEvent>(settings.path, {
  journal: await journalOf(settings),
  encryption: { keys: { env: 'SHOP_KEYS' }, vault, vaultIsBackedUp: true, personal, clear },
})
await mailAnswers(store, settings.outbox)
const shop = await openShop(store, settings)
if (process.connected) process.send?.('listening')

await toStop
await shop.close()
await vault.close()
if (process.connected) process.disconnect?.()
