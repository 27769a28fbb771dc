// Several ways into one store, in each mode.
import type { Store, StoreOptions } from '../../index.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { deafWay, nodeOf } from '../cluster/nodes.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { served } from '../server/servers.js'
import { connected } from './processes.js'

export type Open = (
  options?: Pick<StoreOptions, 'schemas' | 'formerly' | 'upcast'>,
) => Promise<Store>

/** Each creates a store, and returns a function that opens it. A node hears of others' writes only if it asks. */
export const MODES: Record<string, () => Promise<Open>> = {
  async embedded() {
    let store: Promise<Store> | undefined
    return (options) => {
      store ??= openStore(temporaryFolder(), { durability: 'none', ...options })
      return store
    }
  },
  async shared() {
    const folder = temporaryFolder()
    return (options) => openStore(folder, { shared: true, durability: 'none', ...options })
  },
  async connected() {
    const { url, token } = await served({
      store: await openStore(temporaryFolder(), { durability: 'none' }),
    })
    return (options) => connected(url, { token, ...options })
  },
  async nodes() {
    const journal = new MemoryJournal()
    return async (options) => (await nodeOf(journal, { way: deafWay(journal), ...options })).store
  },
}
