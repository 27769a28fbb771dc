// The state of a named fold over an entity, for the length of a turn. There is only one, and `apply` gets each event once.
// It is out of the cache while it changes, and the turn's last append puts it back, so a failure needs no undoing.
//
// Only `apply` sees this state. `decide` and the caller get copies, whether or not the cache has room for it.
import type { RecentState } from '../../../log/recent-states.js'
import type { Receipt } from '../../../types/index.js'
import { isUndisturbed } from '../../snapshots/stamps.js'
import { type Clone, cloneState, cloneToFold, cloneTree, retainedBy } from '../cloning.js'
import { isDue, saveIfDue } from '../keeping.js'
import { type CommandRequest, guardsDeletions } from './request.js'

/**
 * Returns the first copy of a state. It is undefined for the states that are passed as they are: those of queries and
 * unnamed folds, and those that are too large or not plain data.
 */
export function firstCopy<S>({ fold, input }: CommandRequest<S>, state: S): Clone<S> | undefined {
  return fold.name !== undefined && input.entity !== undefined ? cloneState(state) : undefined
}

export class OwnState<S> {
  readonly entry: RecentState<S>
  /** Whether it must not outlive its command, because it has decrypted data or may lack events. */
  isPrivate = false
  /** Whether the cache has admitted it. */
  #isAdmitted: boolean
  readonly #request: CommandRequest<S>
  /** The version with which the turn found it. */
  readonly #offset: number
  #hold: 'none' | 'taken' | 'spoiled' = 'none'

  constructor(request: CommandRequest<S>, entry: RecentState<S>, isAdmitted: boolean) {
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

  /** Takes the state out of the cache, so that events can be applied. It fails if a later turn has been quicker. */
  take(): boolean {
    if (this.#hold === 'none' && this.entry.offset === this.#offset) {
      this.#hold = 'taken'
      this.entry.offset = Number.NaN
    }
    return this.#hold === 'taken'
  }

  /** Lets the cache keep the state, unless a deletion or expiry may have hidden events from its load. */
  admit(): void {
    this.#isAdmitted ||= isUndisturbed(this.#request.context, this.entry.stamp)
  }

  /** Gives the state up, because it has events that were applied only in part. */
  spoil(): void {
    this.#hold = 'spoiled'
  }

  /** Records that events were applied, and copies the result. Returns undefined if that is no longer possible. */
  copyChanged(state: S, events: number): Clone<S> | undefined {
    const { entry } = this
    const clone = cloneState(state)
    entry.state = state
    entry.events += events
    entry.unsaved += events
    entry.isTree = clone?.isTree === true
    if (clone === undefined) this.#request.context.recentStates.delete(entry.key)
    return clone
  }

  /** Copies a state with pending events if it is due to be saved. By the time that they are stored, it has moved on. */
  snapshotIfDue(): RecentState<S> | undefined {
    const { entry } = this
    const clone = isDue(this.#request.fold, entry.unsaved) && cloneToFold(entry.state)
    if (!clone) return undefined
    const snapshot = { ...entry, state: clone.state }
    entry.unsaved = 0
    entry.events = Number.POSITIVE_INFINITY
    return snapshot
  }

  /** Saves the state or a snapshot of it if that is due, once the append with its last event has a receipt. */
  saveIfDue(state: RecentState<S>, { lastVersion, lastPosition }: Receipt): void {
    const { context, fold, input } = this.#request
    state.offset = lastVersion
    state.position = lastPosition
    if (!this.isPrivate) saveIfDue(context, fold, input, state)
  }

  /** Puts the state back, once all of its events are stored. `clone` is its latest copy. */
  putBack(clone: Clone<S>, receipt: Receipt): void {
    this.saveIfDue(this.entry, receipt)
    this.offer(clone)
  }

  /** Offers the state to later turns, if they could tell whether it is still right. */
  offer(clone: Clone<S>): void {
    const { context } = this.#request
    const { entry } = this
    if (!this.#isAdmitted) return
    if (!this.isPrivate && guardsDeletions(context))
      context.recentStates.set(entry, retainedBy(clone, entry.sizes))
    else context.recentStates.delete(entry.key)
  }
}
