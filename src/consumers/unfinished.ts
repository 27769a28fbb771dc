// Finds where a consumer's unfinished events begin, from its saved state. Retention rules keep its events from there on.

import { positionOf } from '../core/codec/checkpoint.js'
import type { StateLog } from '../core/state/state-log.js'
import { type ConsumerRecord, listKeys, nullIfLost, oldestTimerOf } from './state/records.js'

/**
 * Returns the position of the oldest event that is unread, waits for a retry or a timer, or is a dead letter. The search
 * ends at the first position that is not above `enough`.
 */
export async function oldestUnfinished(
  state: StateLog,
  name: string,
  record: ConsumerRecord,
  enough = 0,
): Promise<number> {
  const { after, waiting, since } = record
  let oldest = Math.min(positionOf(after) + 1, waiting?.first ?? Infinity, oldestTimerOf(record))
  // The summary leaves out dead letters, and a record may have no summary.
  if (waiting?.parked === 0 || oldest <= enough) return oldest
  try {
    for await (const page of listKeys(state, name, since)) {
      for (const [, { position }] of page) oldest = Math.min(oldest, position)
      if (oldest <= enough) break
    }
    return oldest
  } catch (error) {
    return nullIfLost(error) ?? 0
  }
}
