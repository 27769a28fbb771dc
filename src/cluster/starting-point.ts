// Finds out whether the journal's database alone can fill an empty node.

import { hasCode } from '../core/errors/errors.js'
import { type Base, keysOf } from './base.js'
import { type AppliedIndex, bootstrapEntryOf, chainAt, follow, type KeyedJournal } from './chain.js'
import { hasEntry } from './clone-sources.js'
import { isUnavailable } from './errors.js'
import type { JournalHome } from './interface/journal-home.js'
import { FIRST_ITEM } from './timeout-journal.js'

/** Where an empty node starts: from a base, or without one at the beginning of a journal that has the whole history. */
export interface StartingPoint {
  readonly base?: Base
  /** The entry after which the node continues, and the time at which it was the last. */
  readonly entry: AppliedIndex
  readonly at: number
}

export async function isUsable(
  keyed: KeyedJournal,
  home: JournalHome,
  base: Base,
): Promise<boolean> {
  const present = new Set(await home.pieces())
  return keysOf(base).every((key) => present.has(key)) && hasEntry(keyed, base.entry)
}

/** Returns undefined if only the nodes have a part of the store, or the journal is empty. */
export async function startingPointOf(
  keyed: KeyedJournal,
  home: JournalHome,
  base: Base | undefined,
): Promise<StartingPoint | undefined> {
  if (base && (await isUsable(keyed, home, base))) return { base, entry: base.entry, at: base.at }
  const [first] = await keyed.journal.read(0, FIRST_ITEM)
  if (first?.n !== 1) return undefined
  try {
    const { beginning, appliedIndex } = bootstrapEntryOf(keyed, first.item)
    return beginning.isEmpty ? { entry: appliedIndex, at: beginning.recordedUs / 1000 } : undefined
  } catch (error) {
    // The journal may have been started with a key that has since left the ring.
    if (hasCode(error, 'ERR_KEY')) return undefined
    throw error
  }
}

/** Whether every entry after a starting point follows the one before it. */
export async function isIntactAfter(
  keyed: KeyedJournal,
  { entry }: StartingPoint,
): Promise<boolean> {
  const last = await keyed.journal.last()
  let chain = chainAt(entry)
  while (chain.appliedIndex.n < last) {
    const items = await keyed.journal.read(chain.appliedIndex.n)
    try {
      for (const item of items) ({ chain } = follow(keyed, chain, item))
    } catch (error) {
      if (isUnavailable(error) || !hasCode(error, 'ERR_JOURNAL')) throw error
      return false
    }
    if (items.length === 0) return false
  }
  return true
}
