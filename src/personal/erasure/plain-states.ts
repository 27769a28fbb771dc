// Finds the saved states in which a person's plaintext may outlive the events that it came from. A fold's state that
// includes encrypted events is encrypted itself, and a state that includes deleted events is removed by the next
// compaction. That leaves three kinds: states that include expired plaintext, states in another runtime's format, which
// a compaction cannot examine, and snapshots that the program has saved itself.

import { uuidBytes } from '../../core/codec/uuid.js'
import type { StoreContext } from '../../core/context.js'
import { fromNative } from '../../core/errors/errors.js'
import { randomUUID } from '../../core/loop/platform.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import { EVERYTHING } from '../../core/read/filter.js'
import { admitsFact, mayOverlap } from '../../core/read/patterns.js'
import { streamReading } from '../../core/read/plain-readings.js'
import { streamSpec } from '../../core/read/spec.js'
import { DELETE_DRY_RUN } from '../../deletion/calls.js'
import { newestExpired } from '../../folds/snapshots/expired.js'
import { isOutdated } from '../../folds/snapshots/outdated.js'
import { removalsOf } from '../../folds/snapshots/removals.js'
import {
  isEncryptedKey,
  isUnreadable,
  listSavedStates,
  type SavedHead,
  STATES_OF_ENTITIES,
  STATES_OF_QUERIES,
  type StateKey,
  statesOf,
  unreadableState,
} from '../../folds/snapshots/saved-states.js'
import type { PositionRange } from '../declaring/ranges.js'

/** The search ends once it has found this many states, because examining a state takes several calls. */
const MAX_FOUND = 11
/** The snapshots of up to this many entities are looked up one by one. */
const MAX_LOOKUPS = 1024

export class PlainStates {
  /** Descriptions of the states that include expired events which may have been plaintext. */
  readonly withExpired = new Set<string>()
  /** Descriptions of the states that are in the format of another runtime. */
  readonly unreadable = new Set<string>()
  /** Descriptions of the snapshots that the program has saved, and that may include personal events. */
  readonly ofProgram = new Set<string>()
  /** One token for each sign that the program's snapshots of a subject's entity were removed or corrected. */
  readonly removals = new Set<string>()
  readonly #store: StoreContext

  constructor(store: StoreContext) {
    this.#store = store
  }

  /**
   * Looks for states with events of a fact that have expired within these ranges. `entities` is undefined if any entity
   * may have the subjects' events.
   */
  async search(
    fact: string,
    entities: readonly string[] | undefined,
    expired: readonly PositionRange[],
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

  /**
   * Looks for snapshots of the subjects' own entities that the program has saved itself. Such snapshots are never
   * encrypted. No index finds events by their subject, so other entities could only be checked by reading them all.
   */
  async searchOwnSnapshots(subjects: ReadonlySet<string>, facts: string[]): Promise<void> {
    const names = [...subjects].map(removalsOf)
    for (let at = 0; at < names.length; at += MAX_LOOKUPS)
      for (const value of await this.#store.state.getMany(
        'node',
        names.slice(at, at + MAX_LOOKUPS),
      ))
        if (value !== undefined) this.removals.add(Buffer.from(value).toString('hex'))
    const prefixes =
      subjects.size > MAX_LOOKUPS ? [STATES_OF_ENTITIES] : [...subjects].map(statesOf)
    for (const prefix of prefixes)
      for await (const page of listSavedStates(this.#store.state, prefix))
        for (const { head, entity } of page) {
          if (this.ofProgram.size >= MAX_FOUND) return
          if (head?.madeBy !== 'program' || entity === undefined || !subjects.has(entity)) continue
          if (await this.#mayHavePersonal(head, entity, facts))
            this.ofProgram.add(`'${head.name}' of '${entity}'`)
          // After a deletion or redaction, this snapshot may have replaced one that had the data.
          else if (await isOutdated(this.#store.session, { ...head, deletionEpoch: 0 }, entity))
            this.removals.add(`${head.deletionEpoch} ${entity}`)
        }
  }

  async #mayHavePersonal(head: SavedHead, entity: string, facts: string[]): Promise<boolean> {
    const { session } = this.#store
    if (await isOutdated(session, head, entity)) return true
    for await (const { version, subject } of streamReading(session, entity, { decrypt: false })) {
      if (version > head.version) break
      if (subject === entity) return true
    }
    const needs = { snapshot: head.name, facts, unrelated: [] }
    if ((await newestExpired(session, entity, -1, undefined, needs)) < 0) return false
    return !(await this.#isCorrected(head, entity, undefined))
  }

  async #includes(
    head: SavedHead,
    entity: string | undefined,
    fact: string,
    own: readonly CheckedFilter[],
    expired: readonly PositionRange[],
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
        .mayHaveExpired(session.specOf(filters, { after, asOf }))
        .catch((error: unknown) => Promise.reject(fromNative(error)))
      if (mayHave && !(await this.#isCorrected(head, entity, asOf))) return true
    }
    return false
  }

  /**
   * Whether the program has corrected a snapshot, by removing its entity's payloads up to `asOf` and then saving it
   * again. A redaction of only one field or event is not enough. So this makes a dry run of a full redaction, and
   * returns true only if that would outdate no state.
   */
  async #isCorrected(
    head: SavedHead,
    entity: string | undefined,
    asOf: number | undefined,
  ): Promise<boolean> {
    const { session, writer } = this.#store
    if (entity === undefined || (await isOutdated(session, head, entity))) return false
    if (!(await isOutdated(session, { ...head, deletionEpoch: 0 }, entity))) return false
    const { lostStates = [] } = await writer.call(DELETE_DRY_RUN, {
      // Select the entity's stream, because a query would not find its purged events.
      spec: new Uint8Array(streamSpec(entity, { asOf }, undefined)),
      members: [],
      append: null,
      id: uuidBytes(randomUUID()),
    })
    return lostStates.length === 0
  }
}
