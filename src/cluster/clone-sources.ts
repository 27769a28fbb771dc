// Finds the peers that an empty node can clone. It has no state log yet, so it searches the journal for their reports.

import { TIMEOUTS } from '../core/loop/timeouts.js'
import type { AppliedIndex, KeyedJournal } from './chain.js'
import { hashOf } from './items.js'
import { reportsIn } from './journal-reports.js'
import type { Report } from './members.js'
import { FIRST_ITEM } from './timeout-journal.js'

/** Yields the other nodes that may be running, starting with the one that reported last. */
export async function* cloneSources(
  keyed: KeyedJournal,
  ownUrl: URL,
): AsyncGenerator<{ readonly node: string; readonly url: URL }> {
  const newest = new Map<string, Report | undefined>()
  const urls = new Set([ownUrl.href])
  for await (const [node, report] of reportsIn(keyed)) {
    if (newest.has(node)) {
      // Stop once the search has gone back `nodeAway`, since a node without a report in that time is unavailable. The
      // time is measured between two reports of one node, so clock skew does not matter.
      if (report && (newest.get(node)?.at ?? 0) - report.at >= TIMEOUTS.nodeAway) return
      continue
    }
    newest.set(node, report)
    if (report?.url === undefined || report.isClosed || urls.has(report.url)) continue
    urls.add(report.url)
    const url = new URL(report.url)
    // If this node uses TLS, never send its token over plain HTTP.
    if (url.protocol === 'https:' || ownUrl.protocol === 'http:') yield { node, url }
  }
}

/**
 * Returns whether the journal still has the last entry that a copy applied, so that the copy can continue from there.
 */
export async function hasEntry(
  { journal }: KeyedJournal,
  { n, hash }: AppliedIndex,
): Promise<boolean> {
  const [first] = await journal.read(n - 1, FIRST_ITEM)
  return first?.n === n && hashOf(first.item) === hash
}
