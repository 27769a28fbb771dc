// Warns that a deletion has destroyed saved states, while the deletion can still be undone. Its result says so too, but
// few programs check the result.

import { warn } from '../../base/warnings.js'
import type { StoreContext } from '../../log/context.js'
import type { Deleted } from '../../types/index.js'

/** The losses that a store's last dry run has predicted. The program already knows of them, so they need no warning. */
const predicted = new WeakMap<StoreContext, Set<string>>()

export function reportLosses(context: StoreContext, deleted: Deleted, dryRun: boolean): void {
  const { id, lostStates = [], lostReadModels = [] } = deleted
  const losses = [...lostStates, ...lostReadModels.map((name) => `\0${name}`)]
  if (losses.length === 0) return
  if (dryRun) {
    predicted.set(context, new Set(losses))
    return
  }
  const known = predicted.get(context)
  if (losses.filter((loss) => !known?.delete(loss)).length === 0) return
  // Entities are only counted, because their names may be personal data.
  const { length } = lostStates
  const owners = lostReadModels.map((name) => `the projection '${name}'`)
  if (length > 0) owners.unshift(length === 1 ? '1 entity' : `${length} entities`)
  warn(
    'TETRALOG_STATE_LOST',
    `A deletion or redaction has invalidated the saved state of ${owners.join(' and ')}, which cannot be rebuilt because events have expired. Until the next compaction, undelete('${id}') restores it.`,
  )
}
