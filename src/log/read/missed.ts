// Counts the events that a follower never gets, because retention rules had hidden them when it came to them.

import { fromNative } from '../../base/errors.js'
import type { CheckedFilter } from './filter.js'
import type { Session } from './session.js'
import { querySpec } from './spec.js'
import type { Window } from './window.js'

/** Counts the matching events in a range of positions that retention rules hide. */
export async function countMissed(
  { native }: Session,
  filters: readonly CheckedFilter[],
  range: Pick<Window, 'after' | 'asOf'>,
): Promise<number> {
  if (!native.hasExpired || filters.length === 0) return 0
  try {
    return await native.missed(querySpec(filters, range, undefined))
  } catch (error) {
    throw fromNative(error)
  }
}

/** Missed events between two that a follower gets. */
export interface Gap {
  /** Position of the last of them. */
  readonly last: number
  readonly events: number
}

export class Missed {
  #passed = 0
  /** Gaps after the position that was asked about last. */
  #ahead: Gap[] = []

  add(gaps: readonly Gap[]): void {
    this.#ahead.push(...gaps)
  }

  /** Returns the number of those up to a position, which never goes back. */
  upTo(position: number): number {
    const left = this.#ahead.findIndex(({ last }) => last > position)
    for (const { events } of this.#ahead.splice(0, left < 0 ? this.#ahead.length : left)) {
      this.#passed += events
    }
    return this.#passed
  }

  /** The number of those that were found so far. */
  get found(): number {
    return this.#ahead.reduce((sum, { events }) => sum + events, this.#passed)
  }
}
