// The encoding of journal items. Each names the one before it, and carries a change of the engine or a part of one.
// docs/format.md has the layout.
import { createHash, randomFillSync } from 'node:crypto'
import { type ItemKeys, type MacFault, macFault, TRAILER_BYTES, writeTrailer } from './item-macs.js'

const FORMAT = { plain: 1, withMac: 2 } as const
/** The newest format of items that this version reads. */
export const ITEM_FORMAT = FORMAT.withMac

const MARK = Buffer.from('TETRAITM')
const AT = { format: 8, kind: 12, flags: 13, part: 14, n: 16, journal: 24, author: 40 } as const
const [RANDOM_AT, CHAIN_AT, HEADER_BYTES] = [56, 72, 104]
const KINDS = ['beginning', 'change', 'part'] as const
const FLAGS = { hasAppends: 1, expires: 2 } as const

export const ITEM_MAX_BYTES = 1_000_000
/** The first of several parts is small, because it races with the items of other nodes. Those wait for the rest. */
const FIRST_PART_BYTES = 4096
const MAX_PARTS = 2 ** 16

export interface Item {
  /** A `change` is complete with the `part`s right before it. */
  readonly kind: (typeof KINDS)[number]
  /** Number of parts before it. */
  readonly part: number
  readonly n: number
  /** The ids of the journal and of the node that has put it, in hex. */
  readonly journal: string
  readonly author: string
  /** The hash of the last item with our mark before it, in hex. */
  readonly chain: string
  /** Whether the change has events of appends, and whether a retention rule hides events with it. */
  readonly hasAppends: boolean
  readonly expires: boolean
  readonly body: Uint8Array
}

export const hashOf = (item: Uint8Array): string => createHash('sha256').update(item).digest('hex')

export const randomId = (): string => randomFillSync(Buffer.alloc(16)).toString('hex')

const overheadOf = (keys: ItemKeys): number => HEADER_BYTES + (keys.length > 0 ? TRAILER_BYTES : 0)

/** Encodes an item. No two results are equal, so a node knows its own item by the bytes. */
export function encodeItem(item: Item, keys: ItemKeys): Uint8Array {
  const [key] = keys
  const out = Buffer.allocUnsafe(overheadOf(keys) + item.body.length).fill(0, 0, HEADER_BYTES)
  MARK.copy(out)
  out.writeUInt32LE(key === undefined ? FORMAT.plain : FORMAT.withMac, AT.format)
  out[AT.kind] = KINDS.indexOf(item.kind) + 1
  out[AT.flags] = (item.hasAppends ? FLAGS.hasAppends : 0) | (item.expires ? FLAGS.expires : 0)
  out.writeUInt16LE(item.part, AT.part)
  out.writeBigUInt64LE(BigInt(item.n), AT.n)
  out.write(item.journal, AT.journal, 'hex')
  out.write(item.author, AT.author, 'hex')
  randomFillSync(out, RANDOM_AT, CHAIN_AT - RANDOM_AT)
  out.write(item.chain, CHAIN_AT, 'hex')
  out.set(item.body, HEADER_BYTES)
  if (key !== undefined) writeTrailer(out, key)
  return out
}

/** Whether a message lacks our mark. */
export const isStray = (item: Uint8Array): boolean => !MARK.equals(item.subarray(0, MARK.length))

/** A message with our mark may be of a `newer` format, `damaged`, or not fit the keys. */
export function decodeItem(
  item: Uint8Array,
  keys: ItemKeys,
): Item | 'stray' | 'newer' | 'damaged' | MacFault {
  if (isStray(item)) return 'stray'
  const bytes = Buffer.from(item.buffer, item.byteOffset, item.length)
  const format = bytes.length >= AT.kind ? bytes.readUInt32LE(AT.format) : 0
  if (format > ITEM_FORMAT) return 'newer'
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

/** Returns the body of the item that has a change from `offset` on, and at most `itemBytes`. */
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
