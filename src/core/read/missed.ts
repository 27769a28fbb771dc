// Counts the events that a follower never receives, because retention had hidden them by the time it reached them.

import { fromNative } from '../errors/errors.js'
import type { Gap } from './batch.js'
import type { CheckedFilter } from './checked-filter.js'
import type { Session } from './session.js'
import type { Window } from './window.js'

/** Counts the matching events in a range of positions that retention rules hide. */
export async function countMissed(
  session: Session,
  filters: readonly CheckedFilter[],
  range: Pick<Window, 'after' | 'asOf'>,
): Promise<number> {
  const { native } = session
  if (!native.hasExpired || filters.length === 0) return 0
  try {
    return await native.missed(session.specOf(filters, range))
  } catch (error) {
    throw fromNative(error)
  }
}

/** Counts the missed events that a compaction has purged. Only their entity and fact can still be matched. */
export function countPurged(
  session: Session,
  filters: readonly CheckedFilter[],
  range: Pick<Window, 'after' | 'asOf'>,
): Promise<number> {
  // An empty list of scopes rules out every event whose scope is still known.
  const withoutScope = filters.map((filter) => ({ ...filter, scope: [] }))
  return countMissed(session, withoutScope, range)
}

/** Adds up a follower's missed events as its position advances. */
export class MissedEvents {
  /** The number of missed events found so far, including those ahead of the current position. */
  found = 0
  #passed = 0
  /** The gaps after the position that was last passed to `upTo()`. */
  #ahead: Gap[] = []

  add(gaps: readonly Gap[]): void {
    this.#ahead.push(...gaps)
    for (const { events } of gaps) this.found += events
  }

  /** Returns the number of missed events up to a position. Positions must not decrease from call to call. */
  upTo(position: number): number {
    const left = this.#ahead.findIndex(({ last }) => last > position)
    for (const { events } of this.#ahead.splice(0, left < 0 ? this.#ahead.length : left)) {
      this.#passed += events
    }
    return this.#passed
  }
}
