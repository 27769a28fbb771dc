// Turns the revisions and commit positions of requests into the store's positions.
import type { Store } from '../../store.js'
import { invalid } from '../errors.js'
import { commitOf } from '../messages/shared.js'
import type { StreamView } from './views.js'

/**
 * Refuses a position beyond the log. It is probably a checkpoint from another store, and waiting for it would silently skip
 * events.
 */
export function refuseAhead(commit: number, head: number): void {
  // Programs may add 1 to the last position that they have seen.
  if (commit <= commitOf(head) + 1) return
  throw invalid(
    `The position ${commit} is past the end of the log, ${commitOf(head)}. If it is a checkpoint from KurrentDB, look up the new position of its event.`,
  )
}

/**
 * Returns a position from which a read sees every event of a view from `revision` on. `head` must have been read before this
 * call.
 */
export async function positionFrom(
  store: Store,
  view: StreamView,
  revision: number,
  head: number,
): Promise<number> {
  if (view.kind !== 'stream') return Math.min(Math.max(revision - 1, 0), head + 1)
  const first = await store.stream(view.name, { from: revision, limit: 1 }).first()
  return first?.position ?? head + 1
}
