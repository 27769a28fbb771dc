// Finds the saved states in which a person's plaintext may outlive its events. A state that includes encrypted events is
// encrypted itself, and one that includes deleted events goes with the next compaction. That leaves the states with expired
// plaintext, and those that no compaction can judge.

import { fromNative } from '../../base/errors.js'
import type { StoreContext } from '../../log/context.js'
import { type CheckedFilter, EVERYTHING } from '../../log/read/filter.js'
import { admitsFact, mayOverlap } from '../../log/read/patterns.js'
import { querySpec } from '../../log/read/spec.js'
import {
  isEncryptedKey,
  isUnreadable,
  listSavedStates,
  type SavedHead,
  STATES_OF_QUERIES,
  type StateKey,
  statesOf,
  unreadableState,
} from '../../log/state/saved-states.js'
import { newestExpired } from '../snapshots/expired.js'
import { isOutdated } from '../snapshots/outdated.js'
import type { Range } from './ranges.js'

/** The search ends at this many states, because each takes several calls to judge. */
const MAX_FOUND = 11

export class PlainStates {
  /** Descriptions of the states that include expired events which may have been plaintext. */
  readonly withExpired = new Set<string>()
  /** Descriptions of the states that are in the format of another runtime. */
  readonly unreadable = new Set<string>()
  readonly #store: StoreContext

  constructor(store: StoreContext) {
    this.#store = store
  }

  /**
   * Looks for states with events of a fact that have expired within these ranges. `entities` is undefined if any entity may
   * have the subjects' events.
   */
  async search(
    fact: string,
    entities: readonly string[] | undefined,
    expired: readonly Range[],
  ): Promise<void> {
    const { state } = this.#store
    const own = [
      { fact: [fact], ...(entities && { entity: entities.map((exact) => ({ exact })) }) },
    ]
    // Folds save their states in the background, so wait for those writes.
    await state.settled()
    for (const prefix of entities ? [...entities.map(statesOf), STATES_OF_QUERIES] : ['']) {
      for await (const page of listSavedStates(state, prefix)) {
        for (const listed of page) {
          const { name, head, entity } = listed
          if (this.withExpired.size >= MAX_FOUND) return
          if (isEncryptedKey(name as StateKey)) continue
          if (isUnreadable(listed)) {
            const { name: fold, runtime } = unreadableState(name, listed.value)
            this.unreadable.add(`'${fold}' (${runtime})`)
          } else if (head && (await this.#includes(head, entity, fact, own, expired)))
            this.withExpired.add(`'${head.name}'${entity === undefined ? '' : ` of '${entity}'`}`)
        }
      }
    }
  }

  async #includes(
    head: SavedHead,
    entity: string | undefined,
    fact: string,
    own: readonly CheckedFilter[],
    expired: readonly Range[],
  ): Promise<boolean> {
    const { session } = this.#store
    if (head.facts?.includes(fact) === false) return false
    const over: readonly CheckedFilter[] =
      entity === undefined ? (head.filters ?? EVERYTHING) : [{ entity: [{ exact: entity }] }]
    const filters = over
      .filter((filter) => admitsFact(filter, fact) && mayOverlap([filter], own))
      .map((filter) => ({ ...filter, fact: [fact] }))
    if (filters.length === 0) return false
    for (const [after, last] of expired) {
      const asOf = entity === undefined ? Math.min(last, head.version) : last
      if (asOf <= after) continue
      // The rule that has expired an entity's events may have been limited to other facts.
      const needs = { snapshot: head.name, facts: [fact], unrelated: [] }
      if (entity !== undefined && (await newestExpired(session, entity, -1, asOf, needs)) < 0)
        continue
      const mayHave = await session.native
        .mayHaveExpired(querySpec(filters, { after, asOf }, undefined))
        .catch((error: unknown) => Promise.reject(fromNative(error)))
      if (mayHave) return !(await this.#isCorrected(head, entity))
    }
    return false
  }

  /** Whether the program has saved a state after a redaction or deletion of its events, which is the way to correct it. */
  async #isCorrected(head: SavedHead, entity: string | undefined): Promise<boolean> {
    const { session } = this.#store
    return (
      head.madeBy === 'program' &&
      (await isOutdated(session, { ...head, forgettings: 0 }, entity)) &&
      !(await isOutdated(session, head, entity))
    )
  }
}
