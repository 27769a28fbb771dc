// Stores with a vault.
import { generateKey, type RecordedEvent, Store, type StoreOptions } from '../../index.js'
import { stores } from './cleanup.js'
import { openStore, temporaryFolder } from './stores.js'

export const keys = generateKey()

export async function memoryVault(): Promise<Store> {
  const vault = await Store.memory()
  stores.add(vault)
  return vault
}

export async function encryptingStore(options: StoreOptions = {}) {
  const [path, vault] = [temporaryFolder(), await memoryVault()]
  const open = (more: StoreOptions = {}) =>
    openStore(path, { durability: 'none', encryption: { keys, vault }, ...options, ...more })
  return { store: await open(), vault, path, open }
}

/** An event whose whole payload is encrypted. */
export const secretOf = (
  subject: string,
  payload: unknown = { secret: subject },
  entity = 'e',
) => ({
  entity,
  fact: 'f',
  payload,
  encrypt: { subject },
})

export const payloads = (events: readonly (RecordedEvent | undefined)[]): unknown[] =>
  events.map((event) => event?.payload)

export function thrownBy(read: () => unknown): unknown {
  try {
    return { returned: read() }
  } catch (error) {
    return error
  }
}
