// Keeps a rule with `behindSnapshot` from relying on the snapshots of a fold without a revision. The next release must be
// able to rebuild such a state from its events, or a mistake in the fold would become permanent.

import type { NativeNeededEvents } from '../core/addon/binding.js'
import { resultBudget } from '../core/loop/turn-budget.js'
import type { ExpiryStep } from './expiry-step.js'
import { DEFAULT_REVISION } from './fingerprint.js'
import { savedHead } from './snapshots/encrypted.js'
import type { SnapshotSource } from './snapshots/expired.js'
import { newestExpired } from './snapshots/expired.js'
import { isProvisional, keyOfEntity, type SavedHead } from './snapshots/saved-states.js'

/** The advice for a fold on whose states retention does not rely. */
export const ADD_REVISION =
  'Add revision: 1 to the fold, and raise it whenever what the fold computes changes'

/** Releases up to 0.4.0 did not record whether a fold had a revision. */
const mayBeProvisional = ({ madeBy, revision }: SavedHead): boolean =>
  typeof madeBy === 'object' && madeBy.maker === undefined && revision === DEFAULT_REVISION

/** Spares the due events of each entity whose snapshot of this fold is provisional, or may be and can still be rebuilt. */
export async function spareBehindProvisional(
  context: SnapshotSource,
  { expiry, report }: ExpiryStep,
  fold: string,
): Promise<void> {
  const provisionalHead = async (entity: string) => {
    const head = await savedHead(context, keyOfEntity(entity, fold))
    if (head === undefined || isProvisional(head)) return head
    const mayBeRebuilt = async () => (await newestExpired(context.session, entity)) < 0
    return mayBeProvisional(head) && (await mayBeRebuilt()) ? head : undefined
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
  const head = await provisionalHead(spared.entity)
  const cause =
    head !== undefined && mayBeProvisional(head)
      ? `an earlier release has saved their snapshots, and did not record which code of the fold '${fold}' made them. Load each of those entities once with that fold, which must have a revision`
      : `the fold '${fold}' had no revision when it saved their snapshots, so the next release must be able to rebuild those. ${ADD_REVISION}`
  report({
    name: fold,
    reason: `${cause}. An entity's events can then expire once the fold has saved a new snapshot of it.`,
    isCurrent: async () => (await provisionalHead(spared.entity)) !== undefined,
  })
}
