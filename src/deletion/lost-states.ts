// Finds the entities whose state a deletion destroys. That happens when a snapshot is the only record of expired
// events, and also contains deleted ones, so that it can be neither used nor rebuilt.

import type { StoreContext } from '../core/context.js'
import { coded } from '../core/errors/errors.js'
import { newestHeldAlone } from '../folds/snapshots/encrypted.js'
import { isOutdated } from '../folds/snapshots/outdated.js'
import { listSavedStates, statesOf } from '../folds/snapshots/saved-states.js'
import type { Deleted } from '../types/index.js'

/** An entity that has expired events, and whose other events the deletion changes. */
interface EntityAtRisk {
  readonly entity: string
  /** The oldest version that the deletion changes, for each fact. An empty fact stands for any fact. */
  readonly changed: readonly (readonly [fact: string, version: number])[]
}

/** A deletion as the engine reports it. */
export type DeletedWithRisk = Deleted & { readonly atRisk: readonly EntityAtRisk[] }

/** Adds to a deletion's result the entities that lost their state, or would lose it in a dry run. */
export async function withLostStates(
  context: StoreContext,
  { atRisk, ...deleted }: DeletedWithRisk,
  dryRun: boolean,
): Promise<Deleted> {
  const lostStates: string[] = []
  // Folds save their states in the background, so wait for those writes.
  if (atRisk.length > 0) await context.state.settled()
  for (const one of atRisk) if (await isLost(context, one, dryRun)) lostStates.push(one.entity)
  return lostStates.length === 0 ? deleted : { ...deleted, lostStates }
}

/** Refuses a deletion or undeletion that would destroy these states. */
export function refuseLosses({
  lostStates = [],
  lostReadModels = [],
}: Pick<Deleted, 'lostStates' | 'lostReadModels'>): void {
  // Entities are only counted, because their names may be personal data.
  const { length } = lostStates
  const owners = lostReadModels.map((name) => `the projection '${name}'`)
  if (length > 0) owners.unshift(length === 1 ? '1 entity' : `${length} entities`)
  if (owners.length === 0) return
  const message = `Nothing was changed, because that would destroy the state of ${owners.join(' and ')}, which is the only record of expired events. To accept the loss, pass partial: true (--partial).`
  throw Object.assign(coded('ERR_HISTORY_HIDDEN', message, { entity: '', version: -1 }), {
    written: false,
  })
}

/** Whether the deletion outdates a snapshot that is the only record of expired events which its fold needs. */
async function isLost(
  context: StoreContext,
  { entity, changed }: EntityAtRisk,
  dryRun: boolean,
): Promise<boolean> {
  for await (const page of listSavedStates(context.state, statesOf(entity))) {
    for (const { name, head } of page) {
      if (head === undefined || (await newestHeldAlone(context, name, head)) < 0) continue
      const isInState = ([fact, version]: EntityAtRisk['changed'][number]): boolean =>
        version <= head.version && (fact === '' || (head.facts?.includes(fact) ?? true))
      if (dryRun && changed.some(isInState)) return true
      if (await isOutdated(context.session, head, entity)) return true
    }
  }
  return false
}
