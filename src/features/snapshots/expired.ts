// Events that retention rules have hidden, or that were lost with damage.

import { fromNative, historyLost, type TetralogError } from '../../base/errors.js'
import type { StoreContext } from '../../log/context.js'
import type { CheckedFilter } from '../../log/read/filter.js'
import type { Session } from '../../log/read/session.js'
import { querySpec } from '../../log/read/spec.js'
import type { Window } from '../../log/read/window.js'
import { ruleRecords, type StateDependencies } from '../../log/state/rule-records.js'
import type { StateLog } from '../../log/state/state-log.js'
import type { FencingToken } from '../../log/writer.js'
import type { NativeNeeds } from '../../native/binding.js'

/**
 * Returns the newest version later than `after`, and up to the position `asOf`, that only a retention rule hides; -1 if there
 * is none. What somebody has deleted does not count.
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

/** Returns the same of events without which a state would be another one: docs/internals/folds.md says which these are. */
export async function newestNeeded(
  open: Pick<StoreContext, 'session' | 'state' | 'isLimited'>,
  entity: string,
  state: StateDependencies,
  after = -1,
  asOf?: number,
): Promise<number> {
  const { session } = open
  const { name: snapshot, facts } = state
  const find = (unrelated: string[]) => {
    const needs = { snapshot, facts: facts && [...facts], unrelated }
    return newestExpired(session, entity, after, asOf, needs)
  }
  const version = await find([])
  // A limited token cannot read the rules, so all of them count.
  if (version < 0 || open.isLimited) return version
  const unrelated = await ruleRecords(session, open.state).unrelatedTo(state)
  return unrelated.length === 0 ? version : find(unrelated)
}

/** Returns the error for the newest lost event in a window that a state over these filters needs. */
export async function lossAmong(
  { native }: Session,
  filters: readonly CheckedFilter[],
  window: Pick<Window, 'after' | 'asOf'>,
): Promise<TetralogError | undefined> {
  if (!native.hasLost) return undefined
  const lost = await native
    .newestLost(querySpec(filters, window, undefined))
    .catch((error: unknown) => {
      throw fromNative(error)
    })
  return lost === null ? undefined : historyLost(lost.entity, lost.version, lost.position)
}

/** The engine's name of the value that a node's rule sets whenever it hides events. */
const EXPIRY = 'expiry'

/** Returns a fencing token for a node, which holds until a rule of any node hides events. */
export async function expiryToken(state: StateLog): Promise<FencingToken> {
  return { kind: 'node', name: EXPIRY, value: await state.get('node', EXPIRY) }
}
