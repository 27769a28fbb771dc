// Remembers the idempotency keys of a store's recent commands. A command that may be a repeat does not decide on
// pending events or on an unverified cached state, so its earlier receipt is found before `decide` is called again.
import type { StoreContext } from '../../core/context.js'

/**
 * The table is a set-associative cache of hashes: a key's hash selects one of `SETS` sets, and each set keeps its
 * `SLOTS` most recently used hashes.
 */
const SETS = 1 << 13
const SLOTS = 8

const tables = new WeakMap<object, Int32Array>()

/** Records a key, and returns whether it was probably recorded before. */
export function isRecentKey({ session }: StoreContext, key: Uint8Array): boolean {
  let table = tables.get(session)
  if (table === undefined) {
    table = new Int32Array(SETS * SLOTS)
    tables.set(session, table)
  }
  // FNV-1a.
  let hash = 0x811c9dc5
  for (let at = 0; at < key.length; at++) hash = Math.imul(hash ^ (key[at] as number), 0x01000193)
  const first = ((hash ^ (hash >>> 16)) & (SETS - 1)) * SLOTS
  for (let slot = first, newer = hash; slot < first + SLOTS; slot++) {
    const older = table[slot] as number
    table[slot] = newer
    if (older === hash) return true
    newer = older
  }
  return false
}
