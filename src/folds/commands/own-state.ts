// A named fold's own state of an entity, which the commands of one turn share. Each event is applied to it once. The
// cache does not return the state while it is being changed, and the turn's last append puts it back, so a failure
// needs no rollback.
//
// Only `apply` sees this state. `decide` and the caller get copies, whether or not the cache has room for it.

import type { Receipt } from '../../types/index.js'
import { type Clone, cloneState, cloneToFold, cloneTree } from '../cloning.js'
import type { StateKeys } from '../encrypted-states.js'
import { isDue, saveIfDue } from '../keeping.js'
import type { RecentState } from '../recent-states.js'
import { recentStates } from '../recent-states.js'
import { retainedBy } from '../retained.js'
import { encryptedKeyOf } from '../snapshots/saved-states.js'
import { isUndisturbed } from '../snapshots/stamps.js'
import type { StateRequest } from './request.js'

/**
 * Returns the first copy of a state, or undefined if the program gets the state itself. That is the case for queries,
 * for unnamed folds, and for states that are too large or not plain data.
 */
export function firstCopy<S>({ fold, input }: StateRequest<S>, state: S): Clone<S> | undefined {
  return fold.name !== undefined && input.entity !== undefined ? cloneState(state) : undefined
}

export class OwnState<S> {
  readonly entry: RecentState<S>
  /** Whether the state must be neither cached nor saved, because it may lack events. */
  isUncacheable = false
  /** Whether the cache has agreed to store the state. While few states are reused, it admits only a sample. */
  #isAdmitted: boolean
  readonly #request: StateRequest<S>
  /** The state's version at the start of the turn. */
  readonly #offset: number
  #hold: 'none' | 'taken' | 'discarded' = 'none'

  constructor(request: StateRequest<S>, entry: RecentState<S>, isAdmitted: boolean) {
    this.#isAdmitted = isAdmitted
    this.#request = request
    this.entry = entry
    this.#offset = entry.offset
  }

  /** Copies the state, which must not have changed since `copyChanged()` or `firstCopy()`. */
  copy(): S {
    const { state, isTree } = this.entry
    return isTree ? cloneTree(state) : (cloneState(state) ?? this.entry).state
  }

  /** Whether the state is still as this turn has found it. A turn that has lasted too long runs beside the next one. */
  get isUnchanged(): boolean {
    return this.entry.offset === this.#offset
  }

  /**
   * Hides the state from the cache, so that events can be applied. Returns false if another turn has already taken or
   * advanced the state, or if it was discarded.
   */
  take(): boolean {
    if (this.#hold === 'none' && this.isUnchanged) {
      this.#hold = 'taken'
      this.entry.offset = Number.NaN
    }
    return this.#hold === 'taken'
  }

  /** Lets the cache keep the state, unless a deletion or expiry may have hidden events from its load. */
  admit(): void {
    this.#isAdmitted ||= isUndisturbed(this.#request.context, this.entry.stamp)
  }

  /** Records the data keys of events that were applied. An erasure finds the state by them, and a save encrypts it with them. */
  addKeys(added: StateKeys): void {
    const { entry } = this
    if (added === undefined) return
    if (entry.keys === undefined) {
      recentStates(this.#request.context).delete(entry.key)
      entry.key = encryptedKeyOf(entry.key)
    }
    const known = entry.keys ?? []
    const others = [...added].filter((key) => !known.includes(key))
    if (others.length > 0) entry.keys = [...known, ...others]
  }

  /** Marks the state as unusable, because its events were applied only in part or the result cannot be copied. */
  discard(): void {
    this.#hold = 'discarded'
  }

  /** Records that events were applied, and copies the result. Returns undefined if the new state cannot be copied. */
  copyChanged(state: S, events: number): Clone<S> | undefined {
    const { entry } = this
    const clone = cloneState(state)
    entry.state = state
    entry.events += events
    entry.unsaved += events
    entry.isTree = clone?.isTree === true
    if (clone === undefined) recentStates(this.#request.context).delete(entry.key)
    return clone
  }

  /**
   * Copies a state with pending events if a save is due. The save must wait until those events are stored, and by then
   * followers may have changed the original.
   */
  snapshotIfDue(): RecentState<S> | undefined {
    const { entry } = this
    const clone = isDue(this.#request.fold, entry.unsaved) && cloneToFold(entry.state)
    if (!clone) return undefined
    const snapshot = { ...entry, state: clone.state }
    entry.unsaved = 0
    entry.events = Number.POSITIVE_INFINITY
    return snapshot
  }

  /**
   * Sets a state's offset from the receipt of its last events, and saves the state if that is due. `state` is the cache
   * entry, or a copy from `snapshotIfDue()`.
   */
  saveIfDue(state: RecentState<S>, { lastVersion, lastPosition }: Receipt): void {
    const { context, fold, input } = this.#request
    state.offset = lastVersion
    state.position = lastPosition
    if (!this.isUncacheable) saveIfDue(context, fold, input, state)
  }

  /** Returns the state to the cache, once all of its events are stored. `clone` is its latest copy. */
  putBack(clone: Clone<S>, receipt: Receipt): void {
    this.saveIfDue(this.entry, receipt)
    this.offer(clone)
  }

  /**
   * Caches the state for later turns, but only if their appends can have a guard, which detects deletions since the
   * state was read.
   */
  offer(clone: Clone<S>): void {
    const { context } = this.#request
    const { entry } = this
    if (!this.#isAdmitted) return
    if (!this.isUncacheable && !context.access.isLimited)
      recentStates(context).set(entry, retainedBy(entry.state, clone, entry.sizes))
    else recentStates(context).delete(entry.key)
  }
}
