// Encodes and decodes journal entries. Each entry has the hash of its predecessor, and carries one of the engine's
// changes or a part of one. docs/format.md specifies the layout.
import { createHash } from 'node:crypto'
import { PROTOCOL } from '../core/addon/layouts.js'
import { fillRandom, randomBytes } from '../core/loop/platform.js'
import { type ItemKeys, type MacFault, macFault, TRAILER_BYTES, writeTrailer } from './item-macs.js'

const FORMAT = { plain: 1, withMac: 2 } as const

const MARK = Buffer.from('TETRAITM')
const AT = {
  format: 8,
  protocol: 10,
  kind: 12,
  flags: 13,
  part: 14,
  n: 16,
  journal: 24,
  author: 40,
} as const
const [RANDOM_AT, CHAIN_AT, HEADER_BYTES] = [56, 72, 104]
const KINDS = ['beginning', 'change', 'part'] as const
const FLAGS = { hasAppends: 1, expires: 2 } as const

export const ITEM_MAX_BYTES = 1_000_000
/**
 * The first part of a split change is small, so that it can win the race against other nodes. They then wait for the
 * remaining parts.
 */
const FIRST_PART_BYTES = 4096
const MAX_PARTS = 2 ** 16

export interface Item {
  /** A split change consists of `part` entries, followed directly by one `change` entry. */
  readonly kind: (typeof KINDS)[number]
  /** The number of earlier parts of the same change. */
  readonly part: number
  readonly n: number
  /** The id of the journal, in hex. */
  readonly journal: string
  /** The id of the node that put the entry, in hex. */
  readonly author: string
  /** The hash of the previous entry, ignoring stray messages, in hex. */
  readonly chain: string
  /** Whether the change contains appended events. */
  readonly hasAppends: boolean
  /** Whether the change expires events under a retention rule. */
  readonly expires: boolean
  readonly body: Uint8Array
}

export const hashOf = (item: Uint8Array): string => createHash('sha256').update(item).digest('hex')

export const randomId = (): string => randomBytes(16).toString('hex')

const overheadOf = (keys: ItemKeys): number => HEADER_BYTES + (keys.length > 0 ? TRAILER_BYTES : 0)

/** Encodes an entry. It includes random bytes, so a node can recognise its own entry by comparing bytes. */
export function encodeItem(item: Item, keys: ItemKeys): Uint8Array {
  const [key] = keys
  const out = Buffer.allocUnsafe(overheadOf(keys) + item.body.length).fill(0, 0, HEADER_BYTES)
  MARK.copy(out)
  out.writeUInt16LE(key === undefined ? FORMAT.plain : FORMAT.withMac, AT.format)
  out.writeUInt16LE(PROTOCOL, AT.protocol)
  out[AT.kind] = KINDS.indexOf(item.kind) + 1
  out[AT.flags] = (item.hasAppends ? FLAGS.hasAppends : 0) | (item.expires ? FLAGS.expires : 0)
  out.writeUInt16LE(item.part, AT.part)
  out.writeBigUInt64LE(BigInt(item.n), AT.n)
  out.write(item.journal, AT.journal, 'hex')
  out.write(item.author, AT.author, 'hex')
  fillRandom(out.subarray(RANDOM_AT, CHAIN_AT))
  out.write(item.chain, CHAIN_AT, 'hex')
  out.set(item.body, HEADER_BYTES)
  if (key !== undefined) writeTrailer(out, key)
  return out
}

/** Returns whether a message lacks Tetralog's magic bytes, which means that another program wrote it. */
export const isStray = (item: Uint8Array): boolean => !MARK.equals(item.subarray(0, MARK.length))

/** Decodes an entry, or returns the reason why it cannot be used. */
export function decodeItem(
  item: Uint8Array,
  keys: ItemKeys,
): Item | 'stray' | 'newer' | 'damaged' | MacFault {
  if (isStray(item)) return 'stray'
  const bytes = Buffer.from(item.buffer, item.byteOffset, item.length)
  if (bytes.length < AT.kind) return 'damaged'
  const format = bytes.readUInt16LE(AT.format)
  // A node stops at the first entry of a later release, because it would not keep what that release records.
  if (format > FORMAT.withMac || bytes.readUInt16LE(AT.protocol) > PROTOCOL) return 'newer'
  const end = bytes.length - (format === FORMAT.withMac ? TRAILER_BYTES : 0)
  const kind = KINDS[(bytes[AT.kind] ?? 0) - 1]
  if (end < HEADER_BYTES || kind === undefined) return 'damaged'
  const fault = macFault(bytes, format === FORMAT.withMac, keys)
  if (fault !== undefined) return fault
  const flags = bytes.readUInt8(AT.flags)
  return {
    kind,
    part: bytes.readUInt16LE(AT.part),
    n: Number(bytes.readBigUInt64LE(AT.n)),
    journal: bytes.toString('hex', AT.journal, AT.author),
    author: bytes.toString('hex', AT.author, RANDOM_AT),
    chain: bytes.toString('hex', CHAIN_AT, HEADER_BYTES),
    hasAppends: (flags & FLAGS.hasAppends) !== 0,
    expires: (flags & FLAGS.expires) !== 0,
    body: bytes.subarray(HEADER_BYTES, end),
  }
}

/**
 * Returns the slice of a change that goes into the next entry, starting at `offset`. The entry stays within
 * `itemBytes`, unless the change would then need too many parts.
 */
export function bodyAt(
  change: Uint8Array,
  offset: number,
  itemBytes: number,
  keys: ItemKeys,
): Uint8Array {
  const room = Math.max(itemBytes - overheadOf(keys), Math.ceil(change.length / (MAX_PARTS - 1)))
  const length = offset === 0 && change.length > room ? FIRST_PART_BYTES : room
  return change.subarray(offset, offset + length)
}
