// The MACs of journal items, which nodes of a protected store make and demand.
import { timingSafeEqual } from 'node:crypto'
import type { Integrity } from '../base/integrity.js'
import { deriveKey, keyId, writeMac } from '../native/binding.js'

const CONTEXT = 'tetralog 2026-12-26 item key'
const [ID_BYTES, MAC_BYTES] = [8, 16]
/** An item ends with the id of a key, and the MAC of all bytes before that MAC. */
export const TRAILER_BYTES = ID_BYTES + MAC_BYTES

/** The keys of items, in the order of the ring. A store that is not protected has none. */
export type ItemKeys = readonly { readonly id: Uint8Array; readonly key: Uint8Array }[]

const FAULTS = ['missing', 'unknown', 'unprotected', 'forged'] as const
export type MacFault = (typeof FAULTS)[number]

export const isMacFault = (value: unknown): value is MacFault => FAULTS.includes(value as MacFault)

export const itemKeysOf = (integrity: Integrity | undefined): ItemKeys =>
  (integrity?.keys ?? []).map((key) => ({
    id: keyId(key),
    key: deriveKey(CONTEXT, key, new Uint8Array()),
  }))

/** Fills in the trailer of an item. */
export function writeTrailer(item: Buffer, { id, key }: ItemKeys[number]): void {
  item.set(id, item.length - TRAILER_BYTES)
  writeMac(key, item.subarray(0, -MAC_BYTES), item.subarray(-MAC_BYTES))
}

/** Says why a node with these keys must not use an item, which has a trailer or not. */
export function macFault(item: Buffer, hasTrailer: boolean, keys: ItemKeys): MacFault | undefined {
  if (keys.length === 0) return hasTrailer ? 'missing' : undefined
  if (!hasTrailer) return 'unprotected'
  const own = keys.find(({ id }) => item.subarray(-TRAILER_BYTES, -MAC_BYTES).equals(id))
  if (own === undefined) return 'unknown'
  const expected = Buffer.allocUnsafe(MAC_BYTES)
  writeMac(own.key, item.subarray(0, -MAC_BYTES), expected)
  return timingSafeEqual(expected, item.subarray(-MAC_BYTES)) ? undefined : 'forged'
}
