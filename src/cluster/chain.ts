// Checks that each journal entry follows the previous one, and reassembles changes that were split into parts.
import { parseJson } from '../core/loop/platform.js'
import type { Journal, JournalItem } from '../types/index.js'
import {
  changed,
  foreignJournal,
  newer,
  pruned,
  refusedFirst,
  refusedItem,
  unreadableItem,
} from './errors.js'
import { type ItemKeys, isMacFault } from './item-macs.js'
import { decodeItem, hashOf, type Item } from './items.js'

/** A journal, and the keys that authenticate its entries. */
export interface KeyedJournal {
  readonly journal: Journal
  readonly keys: ItemKeys
}

/** How far a node has applied its journal. */
export interface AppliedIndex {
  /** The id of the journal. */
  readonly journal: string
  /** The number of the last applied entry. */
  readonly n: number
  /** The hash of that entry. */
  readonly hash: string
  /**
   * The hash of the last entry that Tetralog wrote. It differs from `hash` after a stray message from another program.
   */
  readonly chain: string
}

/** The state of a reader between two entries. */
export interface Chain {
  readonly appliedIndex: AppliedIndex
  /** The parts of an incomplete change that have arrived so far. */
  readonly parts: readonly Uint8Array[]
  /** The applied index before those parts. A node resumes from here after a restart. */
  readonly settled: AppliedIndex
}

/** A complete change, with the author and flags of its last entry. */
export interface Change extends Pick<Item, 'author' | 'hasAppends' | 'expires'> {
  readonly bytes: Uint8Array
}

/** The content of entry 1, which describes the store as it was when the journal started. */
export interface BootstrapEntry {
  readonly store: string
  readonly events: number
  /** The number of deletions, redactions, undeletions and expiries. */
  readonly tombstones: number
  /** No later event is recorded before this time, in microseconds since 1970. */
  readonly recordedUs: number
  /** Whether the store had neither events nor values, so that an empty node can rebuild it from the journal alone. */
  readonly isEmpty: boolean
  /** For a restored journal, the `chain` of the store's applied index in the previous journal. */
  readonly from?: string | undefined
}

export const chainAt = (appliedIndex: AppliedIndex): Chain => ({
  appliedIndex,
  parts: [],
  settled: appliedIndex,
})

/**
 * Advances the chain by one entry, and also returns the change if that entry completes one. Throws if the entry does
 * not follow.
 */
export function follow(
  { journal, keys }: KeyedJournal,
  { appliedIndex, parts, settled }: Chain,
  { n, item: bytes }: JournalItem,
): { readonly chain: Chain; readonly change?: Change } {
  if (n !== appliedIndex.n + 1) throw pruned(journal, appliedIndex.n + 1, n)
  const [item, hash] = [decodeItem(bytes, keys), hashOf(bytes)]
  if (item === 'stray') return { chain: chainAt({ ...appliedIndex, n, hash }) }
  if (item === 'newer') throw newer(journal, n)
  if (item === 'damaged')
    throw unreadableItem(changed(journal, n, 'that entry is cut off or damaged'))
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

/** Decodes entry 1. Throws unless it is a valid bootstrap entry. */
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
    throw foreignJournal(journal, 'begins with a message that Tetralog did not write')
  if (isMacFault(item)) throw refusedFirst(journal, 1, item)
  try {
    if (item === 'damaged' || item.kind !== 'beginning') throw new Error('no beginning')
    // Up to 0.4.0, `tombstones` was called `forgettings`.
    const { forgettings, ...stored } = parseJson(Buffer.from(item.body).toString()) as {
      readonly forgettings?: number
    }
    return {
      beginning: { tombstones: forgettings, ...stored } as BootstrapEntry,
      author: item.author,
      appliedIndex: { journal: item.journal, n: 1, hash, chain: hash },
    }
  } catch {
    throw changed(journal, 1, 'that entry is not a bootstrap entry')
  }
}

/** The saved applied index starts with this many bytes that belong to the engine. JSON follows. */
const EXTENT_BYTES = 16

/** Decodes the state value in which a node saves its applied index. */
export const appliedIndexIn = (value: Uint8Array): AppliedIndex =>
  parseJson(Buffer.from(value.subarray(EXTENT_BYTES)).toString()) as AppliedIndex
