// The MACs of journal entries. The nodes of a protected store add one to each entry, and reject entries without one.
import { timingSafeEqual } from 'node:crypto'
import { deriveKey, keyId, writeMac } from '../core/addon/binding.js'
import type { Integrity } from '../integrity/options.js'

const CONTEXT = 'tetralog 2026-12-26 item key'
const [ID_BYTES, MAC_BYTES] = [8, 16]
/** An entry ends with a trailer: the id of the key, and a MAC of all the bytes before the MAC. */
export const TRAILER_BYTES = ID_BYTES + MAC_BYTES

/** The keys for entries, in the order of the key ring. The list is empty for an unprotected store. */
export type ItemKeys = readonly { readonly id: Uint8Array; readonly key: Uint8Array }[]

const FAULTS = ['missing', 'unknown', 'unprotected', 'forged'] as const
/**
 * Why an entry is rejected: this node has no keys (`missing`), lacks the entry's key (`unknown`), or has keys while the
 * entry has no MAC (`unprotected`); or the MAC is wrong (`forged`).
 */
export type MacFault = (typeof FAULTS)[number]

export const isMacFault = (value: unknown): value is MacFault => FAULTS.includes(value as MacFault)

export const itemKeysOf = (integrity: Integrity | undefined): ItemKeys =>
  (integrity?.keys ?? []).map((key) => ({
    id: keyId(key),
    key: deriveKey(CONTEXT, key, new Uint8Array()),
  }))

/** Writes the key id and the MAC into the last bytes of an entry. */
export function writeTrailer(item: Buffer, { id, key }: ItemKeys[number]): void {
  item.set(id, item.length - TRAILER_BYTES)
  writeMac(key, item.subarray(0, -MAC_BYTES), item.subarray(-MAC_BYTES))
}

/** Returns why a node with these keys must reject an entry, or undefined if the entry is acceptable. */
export function macFault(item: Buffer, hasTrailer: boolean, keys: ItemKeys): MacFault | undefined {
  if (keys.length === 0) return hasTrailer ? 'missing' : undefined
  if (!hasTrailer) return 'unprotected'
  const own = keys.find(({ id }) => item.subarray(-TRAILER_BYTES, -MAC_BYTES).equals(id))
  if (own === undefined) return 'unknown'
  const expected = Buffer.allocUnsafe(MAC_BYTES)
  writeMac(own.key, item.subarray(0, -MAC_BYTES), expected)
  return timingSafeEqual(expected, item.subarray(-MAC_BYTES)) ? undefined : 'forged'
}
