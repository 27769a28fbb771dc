// Entities whose state is lost with a deletion: only a snapshot had what a retention rule has hidden, and it has what was
// deleted too.
import type { StoreContext } from '../../log/context.js'
import { listSavedStates, statesOf } from '../../log/state/saved-states.js'
import type { Deleted } from '../../types/index.js'
import { newestHeldAlone } from '../snapshots/encrypted.js'
import { isOutdated } from '../snapshots/outdated.js'

/** An entity of which only snapshots have some events, and of which a deletion changes events. */
interface AtRisk {
  readonly entity: string
  /** For each fact the oldest version that the deletion changes. The empty fact may be any. */
  readonly changed: readonly (readonly [fact: string, version: number])[]
}

/** A deletion as the engine reports it. */
export type DeletedWithRisk = Deleted & { readonly atRisk: readonly AtRisk[] }

/** Reports which states are lost with a deletion, or would be in a dry run. */
export async function withLostStates(
  open: StoreContext,
  { atRisk, ...deleted }: DeletedWithRisk,
  dryRun: boolean,
): Promise<Deleted> {
  const lostStates: string[] = []
  // Folds save theirs in the background.
  if (atRisk.length > 0) await open.state.settled()
  for (const one of atRisk) if (await isLost(open, one, dryRun)) lostStates.push(one.entity)
  return lostStates.length === 0 ? deleted : { ...deleted, lostStates }
}

/** Whether the newest state of a fold has all that it needs and only rules hide, and is of no use with the deletion. */
async function isLost(
  open: StoreContext,
  { entity, changed }: AtRisk,
  dryRun: boolean,
): Promise<boolean> {
  for await (const page of listSavedStates(open.state, statesOf(entity))) {
    for (const { name, head } of page) {
      if (head === undefined || (await newestHeldAlone(open, name, head)) < 0) continue
      const isInState = ([fact, version]: AtRisk['changed'][number]): boolean =>
        version <= head.version && (fact === '' || (head.facts?.includes(fact) ?? true))
      if (dryRun && changed.some(isInState)) return true
      if (await isOutdated(open.session, head, entity)) return true
    }
  }
  return false
}
