// Keeps a rule with `behindSnapshot` from relying on the snapshots of a fold without a revision. The next release must be
// able to rebuild such a state from its events, or a mistake in the fold would become permanent.

import { resultBudget } from '../../base/loop/turn-budget.js'
import { isProvisional, keyOfEntity } from '../../log/state/saved-states.js'
import type { NativeNeededEvents } from '../../native/binding.js'
import { type SnapshotSource, savedHead } from '../snapshots/encrypted.js'
import type { ExpiryStep } from './expiry-step.js'

/** The advice for a fold on whose states retention does not rely. */
export const ADD_REVISION =
  'Add revision: 1 to the fold, and raise it whenever what the fold computes changes'

/** Spares the due events of each entity whose snapshot of this fold is provisional. */
export async function spareBehindProvisional(
  context: SnapshotSource,
  { expiry, report }: ExpiryStep,
  fold: string,
): Promise<void> {
  const provisionalHead = async (entity: string) => {
    const head = await savedHead(context, keyOfEntity(entity, fold))
    return head !== undefined && isProvisional(head) ? head : undefined
  }
  const states: NativeNeededEvents[] = []
  for (const entity of await expiry.entities()) {
    if (resultBudget.isSpent()) await resultBudget.nextTurn()
    const head = await provisionalHead(entity)
    if (head === undefined) continue
    const needs = { facts: head.facts && [...head.facts], unrelated: [] }
    states.push({ entity, after: -1, last: Number.MAX_SAFE_INTEGER, needs })
  }
  if (states.length === 0) return
  const spared = states[(await expiry.spareNeeded(states)).indexOf(true)]
  if (spared === undefined) return
  report({
    name: fold,
    reason: `the fold '${fold}' had no revision when it saved their snapshots, so the next release must be able to rebuild those. ${ADD_REVISION}. An entity's events can then expire once the fold has saved a new snapshot of it.`,
    isCurrent: async () => (await provisionalHead(spared.entity)) !== undefined,
  })
}
