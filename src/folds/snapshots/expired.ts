// Finds events that have expired or were lost to damage, and that a state would therefore lack.

import type { NativeNeeds } from '../../core/addon/binding.js'
import type { FencingToken } from '../../core/calls/writer.js'
import type { StoreContext } from '../../core/context.js'
import { fromNative, historyLost, type TetralogError } from '../../core/errors/errors.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import { streamReading } from '../../core/read/plain-readings.js'
import type { Session } from '../../core/read/session.js'
import type { Window } from '../../core/read/window.js'
import type { StateLog } from '../../core/state/state-log.js'
import { ruleRecords, type StateDependencies } from './rule-records.js'

/** The writer's own classes have no `access`, because nothing limits them. */
export type SnapshotSource = Pick<StoreContext, 'session' | 'state'> &
  Partial<Pick<StoreContext, 'access'>>

/**
 * Returns an entity's newest expired version that is above `after` and at or before the position `asOf`, or -1 if there
 * is none. Events that were deleted do not count.
 */
export async function newestExpired(
  { native }: Session,
  entity: string,
  after = -1,
  asOf?: number,
  needs?: NativeNeeds,
): Promise<number> {
  if (!native.hasExpired) return -1
  try {
    const version = native.newestExpiredNow?.(entity, after, asOf, needs)
    return version ?? (await native.newestExpired(entity, after, asOf, needs))
  } catch (error) {
    throw fromNative(error)
  }
}

/**
 * Given the version of an entity's newest visible event, returns the version of the newest expired event after it.
 * Returns `version` itself if there is none.
 */
export async function skipExpired(
  session: Session,
  entity: string,
  version: number,
  asOf: number | undefined,
): Promise<number> {
  const expired = await newestExpired(session, entity, version, asOf)
  if (expired < 0) return version
  // Another event may have been appended meanwhile.
  const next = await streamReading(session, entity, { after: version, decrypt: false }).first()
  return next !== undefined && next.version < expired ? version : expired
}

/**
 * Like `newestExpired`, but counts only the events that a state depends on. docs/internals/folds.md says which those
 * are.
 */
export async function newestNeeded(
  context: SnapshotSource,
  entity: string,
  state: StateDependencies,
  after = -1,
  asOf?: number,
): Promise<number> {
  const { session } = context
  const { facts } = state
  const find = (unrelated: string[]) => {
    const needs = { facts: facts && [...facts], unrelated }
    return newestExpired(session, entity, after, asOf, needs)
  }
  const version = await find([])
  // A limited token cannot read the rules, so every rule is assumed to affect the state.
  if (version < 0 || context.access?.isLimited) return version
  const unrelated = await ruleRecords(session, context.state).unrelatedTo(state)
  return unrelated.length === 0 ? version : find(unrelated)
}

/** Returns the error for the newest event in a window that was lost to damage and may match the filters. */
export async function lossAmong(
  session: Session,
  filters: readonly CheckedFilter[],
  window: Pick<Window, 'after' | 'asOf'>,
): Promise<TetralogError | undefined> {
  const { native } = session
  if (!native.hasLost) return undefined
  const lost = await native.newestLost(session.specOf(filters, window)).catch((error: unknown) => {
    throw fromNative(error)
  })
  return lost === null ? undefined : historyLost(lost.entity, lost.version, lost.position)
}

/** The name of the value that the engine sets whenever a rule on any node expires events. */
const EXPIRY = 'expiry'

/** Returns a fencing token that stays valid until a rule on any node expires events. */
export async function expiryToken(state: StateLog): Promise<FencingToken> {
  return { kind: 'node', name: EXPIRY, value: await state.get('node', EXPIRY) }
}
