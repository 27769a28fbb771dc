// Reads the nodes' reports from the journal itself, for a process that has not opened its copy of the store yet.

import { nodeValues } from '../core/addon/binding.js'
import { PROTOCOL } from '../core/addon/layouts.js'
import { dateNow } from '../core/loop/platform.js'
import { TIMEOUTS } from '../core/loop/timeouts.js'
import { decodeRecord } from '../core/state/records.js'
import type { KeyedJournal } from './chain.js'
import { newer, olderNode, refusedFirst } from './errors.js'
import { isMacFault } from './item-macs.js'
import { decodeItem } from './items.js'
import { REPORTS, type Report } from './members.js'

/**
 * A journal can only be read forwards, so the search goes back in steps of this many entries. The step doubles each
 * time, because the last read of a step may return thousands of entries that were already searched.
 */
const FIRST_STEP = 256

/** The report is undefined if the node was removed. */
type NodeReport = readonly [node: string, report: Report | undefined]

/** Yields the reports in the journal, newest first. */
export async function* reportsIn({ journal, keys }: KeyedJournal): AsyncGenerator<NodeReport> {
  const last = await journal.last()
  let isPruned = false
  for (let end = last, step = FIRST_STEP; end > 0 && !isPruned; end -= step, step *= 2) {
    const found: NodeReport[] = []
    for (let after = Math.max(end - step, 0); after < end;) {
      const entries = await journal.read(after)
      isPruned ||= entries[0]?.n !== after + 1
      after = entries.at(-1)?.n ?? end
      for (const { n, item: bytes } of entries.filter(({ n }) => n <= end)) {
        const item = decodeItem(bytes, keys)
        if (item === 'newer') throw newer(journal, n)
        // Only the last entry must verify, because older ones may use a key that has left the ring.
        if (isMacFault(item) && n === last) throw refusedFirst(journal, n, item)
        if (typeof item === 'string' || item.kind !== 'change' || item.part > 0) continue
        for (const { name, value } of nodeValues(item.body)) {
          if (name.startsWith(REPORTS))
            found.push([name.slice(REPORTS.length), value && (decodeRecord(value) as Report)])
        }
      }
    }
    yield* found.reverse()
  }
}

/**
 * Throws while a node of an earlier release runs. This node's first entry would stop that one, and this node could not
 * go back to that release afterwards. `ownId` is this directory's node id, if it has one.
 */
export async function refuseOlderNodes(
  keyed: KeyedJournal,
  ownId: string | undefined,
): Promise<void> {
  const silenceMs = 1.5 * TIMEOUTS.report
  const seen = new Set([ownId])
  for await (const [node, report] of reportsIn(keyed)) {
    if (report !== undefined) {
      // No older node can follow the journal beyond an entry of this release.
      if (report.protocol === PROTOCOL) return
      const ageMs = Math.abs(dateNow() - report.at)
      // Allow for a node whose clock is behind.
      if (ageMs >= silenceMs + TIMEOUTS.nodeAway) return
      if (!seen.has(node) && !report.isClosed && ageMs < silenceMs)
        throw olderNode(keyed.journal, report.host, silenceMs - ageMs)
    }
    seen.add(node)
  }
}
