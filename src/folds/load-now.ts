// Loads the state of an entity with a short history in one synchronous step.
import type { StoreContext } from '../core/context.js'
import { streamNow } from '../core/read/single-events.js'
import type { EventType, Fold } from '../types/index.js'
import { attachKeysNow, withKeysOf } from './encrypted-states.js'
import { applyEvents, initialOf } from './fold.js'
import { type FoldInput, neededOf } from './input.js'
import { keepState } from './keeping.js'
import type { LoadedState } from './load.js'
import { EventSizes, type RecentState, type Stamp } from './recent-states.js'
import { RECENT_EVENTS } from './snapshots/finding.js'
import { encryptedKeyOf } from './snapshots/saved-states.js'

/**
 * Loads an entity's state like `loadState()`, if one synchronous read is enough, as it is for most entities. Returns
 * undefined otherwise.
 */
export function loadNow<S, E extends EventType>(
  context: StoreContext,
  fold: Fold<S, E>,
  input: FoldInput<E>,
  stamp: Stamp,
  kept: RecentState<S> | undefined,
): LoadedState<S> | undefined {
  const { session } = context
  const { entity } = input
  if (entity === undefined || fold.decrypt === false) return undefined
  const key = fold.name === undefined ? undefined : input.stateKey(fold.name)
  if (key && ((kept?.events ?? 0) >= RECENT_EVENTS || context.state.snapshotNow(key) !== undefined))
    return undefined
  if (key && input.hasPlaintext && context.state.snapshotNow(encryptedKeyOf(key)) !== undefined)
    return undefined
  const all = streamNow<E>(session, entity)
  const { native } = session
  // Checked last, because events may have expired during the read.
  if (
    all === undefined ||
    (native.hasExpired && native.newestExpiredNow?.(entity, -1, undefined, undefined) !== -1)
  )
    return undefined
  const events = neededOf(input, all)
  if (!attachKeysNow(session, events)) return undefined
  const last = all.at(-1)
  const sizes = new EventSizes()
  sizes.addAll(events)
  const loaded = {
    state: applyEvents(fold, initialOf(fold, input), events, input),
    keys: input.hasPlaintext ? withKeysOf(events, undefined) : undefined,
    stamp,
    sizes,
    events: events.length,
    unsaved: events.length,
    offset: last?.version ?? -1,
    position: last?.position ?? -1,
    isChecked: false,
    isPartial: false,
  }
  keepState(context, fold, input, loaded, events.length)
  return loaded
}
