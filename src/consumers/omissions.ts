// Refuses the calls in which something that was left out would repeat, lose or misdirect a consumer's events.

import { describe } from '../core/errors/describe.js'
import { invalidArgument } from '../core/errors/errors.js'
import { EVERYTHING } from '../core/read/filter.js'
import type { StateLog } from '../core/state/state-log.js'
import type { FollowStart } from '../core/subscribe/follower.js'
import { filtersIdOf } from './ownership/handover.js'
import { type ConsumerRecord, listKeys, oldestTimerOf } from './state/records.js'

/** Returns where a new consumer starts. There is no default: the start repeats old side effects, and the end loses jobs. */
export function startOfNew(name: string, start: FollowStart | undefined): FollowStart {
  if (start !== undefined) return start
  throw invalidArgument(
    'options.from',
    `is missing, and the consumer ${describe(name)} is new. Pass { from: 'now' } to handle only later events, or { from: 'start' } to handle all past events too`,
  )
}

/** For a call without a filter. It replaces the whole definition, even if it is only meant to change an option. */
export function refuseWithoutFilter(name: string, stored: ConsumerRecord | undefined): void {
  if (stored === undefined || filtersIdOf(stored.filters) === filtersIdOf(EVERYTHING)) return
  throw invalidArgument(
    'filter',
    `is left out, but the consumer ${describe(name)} has one. Pass it again as match, or {} for all events`,
  )
}

/** For a reset without `discard` to the checkpoint `after`. The events up to there would never be delivered. */
export async function refuseDiscarding(
  state: StateLog,
  name: string,
  stored: ConsumerRecord,
  after: number,
): Promise<void> {
  if (after < 0) return
  let oldest = oldestTimerOf(stored)
  // A reset is also the remedy for keys that were lost to damage.
  for await (const page of listKeys(state, name, stored.since, 'skip'))
    for (const [, { position }] of page) oldest = Math.min(oldest, position)
  if (oldest > after) return
  throw invalidArgument(
    'options.from',
    `is after events of the consumer ${describe(name)} that are scheduled, parked or unfinished. To keep them, reset it to position ${oldest}, which also repeats the finished events after that. To give them up, pass { discard: true }, or --discard`,
  )
}
