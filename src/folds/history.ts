// Finds the newest valid snapshots, which is the part of a load that needs no fold. A server can therefore do it for
// its clients, and send the events that follow in the same response.

import type { StoreContext } from '../core/context.js'
import { unlessReadAborted } from '../core/loop/stalled-calls.js'
import { correctionsOf } from './corrected.js'
import type { Bounds, FoldInput } from './input.js'
import { isOutdated, type SnapshotOrigin } from './snapshots/outdated.js'
import {
  decodeHead,
  isDisplaced,
  isEncryptedKey,
  isKeyOfNewest,
  type StateKey,
} from './snapshots/saved-states.js'

/** Asks for a snapshot that a load could start from. */
export interface SnapshotLookup {
  readonly key: StateKey
  /** Describes the state that the caller has cached in memory. */
  readonly recent?: SnapshotOrigin
  /** Whether the state log may have a newer state than the cached one. */
  readonly mayBeSaved: boolean
}

/** A snapshot that no deletion has outdated. */
export interface ValidSnapshot {
  readonly offset: number
  /** The value from the state log. It is absent if the caller's cached state is the newest. */
  readonly saved?: Uint8Array
}

const isCorrectable = (key: StateKey): boolean =>
  isKeyOfNewest(key) && !isEncryptedKey(key) && !isDisplaced(key)

/** Returns the newest valid snapshot for each lookup, or null where there is none. */
export async function findStates(
  { session, state, access }: StoreContext,
  input: Pick<FoldInput<never>, 'entity' | 'isWithin'>,
  wanted: readonly SnapshotLookup[],
  { asOf, signal }: Bounds,
): Promise<(ValidSnapshot | null)[]> {
  const found: (ValidSnapshot | null)[] = []
  const isValid = async (origin: SnapshotOrigin): Promise<boolean> =>
    !(await unlessReadAborted(session, isOutdated(session, origin, input.entity), signal)) &&
    (asOf === undefined || (await input.isWithin(origin.version, asOf)))
  for (const { key, recent, mayBeSaved } of wanted) {
    let best: ValidSnapshot | null =
      recent && (await isValid(recent)) ? { offset: recent.version } : null
    // A limited token may not read the state log.
    let saved =
      (mayBeSaved || best === null) && !access.isLimited ? state.snapshotNow(key) : undefined
    if (saved === null) saved = await state.get('snapshot', key).catch(() => undefined)
    const head = saved && decodeHead(saved)
    if (saved && head && head.version > (best?.offset ?? -2) && (await isValid(head)))
      best = { offset: head.version, saved }
    // The newest state may have replaced a correction that is still valid.
    if (head && best === null && input.entity !== undefined && isCorrectable(key))
      for await (const one of correctionsOf(state, key)) {
        if (!(await isValid(one.head))) continue
        best = { offset: one.head.version, saved: one.value }
        break
      }
    found.push(best)
  }
  return found
}
