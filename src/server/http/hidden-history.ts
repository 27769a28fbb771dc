// Decides whether a fold over HTTP would lack events. Such a fold has no snapshots, so it needs all of them.

import type { StoreContext } from '../../core/context.js'
import { coded, type TetralogError } from '../../core/errors/errors.js'
import type { Bounds, FoldInput } from '../../folds/input.js'
import type { EventType } from '../../types/index.js'

const NEEDED =
  'have expired or were lost, and the fold needs them. Over HTTP it has no snapshots: load it with a Store, or use partial: true to make a state from the events that are left.'

/** Returns an error if the fold needs expired or lost events, or if that cannot be ruled out. */
export async function hiddenIn(
  { session }: StoreContext,
  input: FoldInput<EventType>,
  bounds: Bounds,
): Promise<TetralogError | undefined> {
  if (!session.native.hasExpired) return undefined
  const hidden = await input.hiddenAfter(-1, bounds, undefined)
  const { entity, version = -1 } = (hidden ?? {}) as Partial<TetralogError<'ERR_HISTORY_HIDDEN'>>
  if (!entity) return hidden
  const message = `Events of '${entity}' up to version ${version} ${NEEDED}`
  return coded('ERR_HISTORY_HIDDEN', message, { entity, version })
}
