// Follows the items of a journal: checks that each comes after the one before, and joins parts into changes.
import { parseJson } from '../base/platform.js'
import type { Journal, JournalItem } from '../types/index.js'
import { changed, newer, ofAnother, pruned, refusedFirst, refusedItem } from './errors.js'
import { type ItemKeys, isMacFault } from './item-macs.js'
import { decodeItem, hashOf, type Item } from './items.js'

/** A journal, and the keys of its items. */
export interface KeyedJournal {
  readonly journal: Journal
  readonly keys: ItemKeys
}

/** The applied index after an item. */
export interface AppliedIndex {
  /** The id of the journal. */
  readonly journal: string
  readonly n: number
  /** The hashes of that item, and of the last one with our mark. They differ after a stray message. */
  readonly hash: string
  readonly chain: string
}

export interface Chain {
  readonly appliedIndex: AppliedIndex
  /**
   * The parts of a change that is not complete yet, and the applied index before them, from which a node goes on after a restart.
   */
  readonly parts: readonly Uint8Array[]
  readonly settled: AppliedIndex
}

/** A whole change, with the item that ends it. */
export interface Change extends Pick<Item, 'author' | 'hasAppends' | 'expires'> {
  readonly bytes: Uint8Array
}

/** The first item of a journal: the store as it was then. */
export interface BootstrapEntry {
  readonly store: string
  readonly events: number
  /** The deletion epoch. */
  readonly forgettings: number
  /** No later event is recorded before this time, in microseconds since 1970. */
  readonly recordedUs: number
  /** Whether it had neither events nor values, so that the journal has all of it. */
  readonly isEmpty: boolean
  /** If it was restored: `chain` of the applied index in the journal before. */
  readonly from?: string | undefined
}

export const chainAt = (appliedIndex: AppliedIndex): Chain => ({
  appliedIndex,
  parts: [],
  settled: appliedIndex,
})

/** Returns the chain after the next item, and the change that this ends. Throws if it is not the next one. */
export function follow(
  { journal, keys }: KeyedJournal,
  { appliedIndex, parts, settled }: Chain,
  { n, item: bytes }: JournalItem,
): { readonly chain: Chain; readonly change?: Change } {
  if (n !== appliedIndex.n + 1) throw pruned(journal, appliedIndex.n + 1, n)
  const [item, hash] = [decodeItem(bytes, keys), hashOf(bytes)]
  if (item === 'stray') return { chain: chainAt({ ...appliedIndex, n, hash }) }
  if (item === 'newer') throw newer(journal, n)
  if (item === 'damaged') throw changed(journal, n, 'that entry is cut off or damaged')
  if (isMacFault(item)) throw refusedItem(journal, n, item)
  if (item.journal !== appliedIndex.journal)
    throw changed(journal, n, 'that entry belongs to another journal')
  const isInOrder =
    item.n === n && item.kind !== 'beginning' && (item.part === 0 || item.part === parts.length)
  if (!isInOrder || item.chain !== appliedIndex.chain) {
    throw changed(journal, n - 1, `entry ${n} does not follow the one that this node has applied`)
  }
  const next = { journal: appliedIndex.journal, n, hash, chain: hash }
  const all = item.part === 0 ? [item.body] : [...parts, item.body]
  if (item.kind === 'part') {
    return {
      chain: { appliedIndex: next, parts: all, settled: item.part === 0 ? appliedIndex : settled },
    }
  }
  const { author, hasAppends, expires } = item
  const whole = all.length === 1 ? item.body : Buffer.concat(all)
  return { chain: chainAt(next), change: { bytes: whole, author, hasAppends, expires } }
}

/** Reads item 1. */
export function bootstrapEntryOf(
  { journal, keys }: KeyedJournal,
  bytes: Uint8Array,
): {
  readonly beginning: BootstrapEntry
  readonly author: string
  readonly appliedIndex: AppliedIndex
} {
  const [item, hash] = [decodeItem(bytes, keys), hashOf(bytes)]
  if (item === 'newer') throw newer(journal, 1)
  if (item === 'stray')
    throw ofAnother(journal, 'begins with a message that Tetralog did not write')
  if (isMacFault(item)) throw refusedFirst(journal, 1, item)
  try {
    if (item === 'damaged' || item.kind !== 'beginning') throw new Error('no beginning')
    const beginning = parseJson(Buffer.from(item.body).toString()) as BootstrapEntry
    return {
      beginning,
      author: item.author,
      appliedIndex: { journal: item.journal, n: 1, hash, chain: hash },
    }
  } catch {
    throw changed(journal, 1, 'that entry is not a bootstrap entry')
  }
}

/** The engine's part of the saved applied index. */
const EXTENT_BYTES = 16

/** Decodes the value that a node saves its applied index in. */
export const appliedIndexIn = (value: Uint8Array): AppliedIndex =>
  parseJson(Buffer.from(value.subarray(EXTENT_BYTES)).toString()) as AppliedIndex
