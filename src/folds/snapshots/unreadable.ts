// Handles saved states that another JavaScript runtime has serialised in a format that this one cannot read. A state
// that is only a cache is rebuilt. A state that may be the only record of expired events is kept, and calls that need
// it reject with an error that names the runtime.

import { stateUnreadable, type TetralogError } from '../../core/errors/errors.js'
import { EVERYTHING } from '../../core/read/filter.js'
import type { UnreadableState } from '../../types/index.js'
import { newestHeldAlone } from './encrypted.js'
import type { SnapshotSource } from './expired.js'
import { newestExpired } from './expired.js'
import { isOutdated } from './outdated.js'
import {
  decodeHead,
  entityOfState,
  filtersInName,
  loadCopy,
  readCopy,
  type StateKey,
  unreadableState,
} from './saved-states.js'
import { canRead, sectionsOf } from './state-format.js'

/** Whether a saved value may be the only record of expired events. Its head need not be readable. */
export async function mayHoldExpired(
  context: SnapshotSource,
  name: string,
  value: Uint8Array,
): Promise<boolean> {
  const { session } = context
  if (!session.native.hasExpired) return false
  const [head, entity] = [decodeHead(value), entityOfState(name)]
  if (head !== undefined && (await isOutdated(session, head, entity))) return false
  if (entity !== undefined)
    return (
      (await (head ? newestHeldAlone(context, name, head) : newestExpired(session, entity))) >= 0
    )
  const filters = head?.filters ?? filtersInName(name) ?? EVERYTHING
  return session.native.mayHaveExpired(session.specOf(filters, { asOf: head?.version }))
}

/** Whether a stored state must stay, because the runtime that has computed `next` could not start from it. */
export async function isNeededElsewhere(
  context: SnapshotSource,
  name: string,
  stored: Uint8Array | undefined,
  next: Uint8Array,
): Promise<boolean> {
  if (stored === undefined) return false
  if (canRead(sectionsOf(next).nativeHead, sectionsOf(stored).nativeHead)) return false
  return mayHoldExpired(context, name, stored)
}

/** Describes the state under a key if this runtime cannot read it, and it may be the only record of expired events. */
export async function unreadableRecord(
  context: SnapshotSource,
  key: StateKey,
): Promise<UnreadableState | undefined> {
  const { session, state, access } = context
  if (!session.native.hasExpired || access?.isLimited) return undefined
  const value = await state.get('snapshot', key).catch(() => undefined)
  if (value === undefined || !(await mayHoldExpired(context, key, value))) return undefined
  if (decodeHead(value) !== undefined) {
    const copy = await loadCopy(state, key, value).catch(() => undefined)
    if (copy === undefined || readCopy(copy) !== undefined) return undefined
  }
  return unreadableState(key, value)
}

/**
 * If an unreadable state has caused an ERR_HISTORY_HIDDEN, returns an error that names the runtime which can read that
 * state. Otherwise returns the error unchanged.
 */
export function explainUnreadable(
  hidden: TetralogError,
  state: UnreadableState | undefined,
): TetralogError {
  return state !== undefined && hidden.code === 'ERR_HISTORY_HIDDEN'
    ? stateUnreadable(state, hidden.entity, hidden.version)
    : hidden
}
