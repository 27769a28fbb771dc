// Stores with a vault.

import { expect } from 'vitest'
import {
  type ErasureReason,
  generateKey,
  type RecordedEvent,
  Store,
  type StoreOptions,
} from '../../index.js'
import { stores } from './cleanup.js'
import { withRenames } from './renames.js'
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

/** Returns a function that opens one store again and again. Without a declaration, it has no keys. */
export async function releases() {
  const [path, vault] = [temporaryFolder(), await memoryVault()]
  let store: Store | undefined
  return async (declared?: object, { clear, ...more }: Record<string, unknown> = {}) => {
    await store?.close()
    const { personal, formerly } = withRenames(declared)
    const encryption = declared && { keys, vault, personal, clear }
    store = await openStore(path, { durability: 'none', encryption, formerly, ...more } as never)
    return store
  }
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

/** The result of an erasure that has these reasons for being incomplete, or none. */
export const erasure = (keys: number, ...codes: ErasureReason['code'][]) => ({
  keys,
  complete: codes.length === 0,
  ...(codes.length > 0 && { reasons: codes.map((code) => expect.objectContaining({ code })) }),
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

export const personal = {
  registered: {
    subject: 'entity',
    except: ['plan'],
    searchable: ['email', 'phones'],
    clearTags: ['*'],
  },
  moved: { subject: 'entity', searchable: ['email'] },
  shipped: { subject: 'payload.customer', except: ['customer', 'cents'] },
  noted: { subject: 'metadata.about.id' },
} as const

/** A store that declares `personal`. `undeclared` opens it with the vault alone, and ends the declaration. */
export async function declaringStore(options: StoreOptions = {}) {
  const [path, vault] = [temporaryFolder(), await memoryVault()]
  const opener = (more: object) => () =>
    openStore(path, { durability: 'none', encryption: { keys, vault, ...more }, ...options })
  const open = opener({ personal })
  const undeclared = async () => {
    const store = await opener({})()
    for (const fact of Object.keys(personal)) await store.stopEncrypting(fact)
    return store
  }
  return { store: await open(), vault, path, open, undeclared }
}

export const registered = (entity: string, email: unknown, more: object = {}) => ({
  entity,
  fact: 'registered',
  payload: { email, plan: 'free', ...more },
})

export const withEmail = (email: unknown) => ({
  fact: ['registered', 'moved'],
  payload: { email: email as string },
})

/** Registers an address, unless somebody has it. */
export const register = (store: Store, entity: string, email: string) =>
  store.append(registered(entity, email), { unless: { match: withEmail(email) } })
