// A cache of the most recent states. It spares hot entities a lookup in the state log, and most of their events.
import type { DataKey } from './codec/envelope.js'
import type { CopiedState, StateKey } from './state/saved-states.js'

const MAX_STATES = 256
/** Bytes of the largest state that is kept here. */
const MAX_BYTES = 4 << 10

export interface RecentState extends CopiedState {
  /** Number of events in it that no saved state has. */
  readonly unsaved: number
  /** Number of times that retention rules had hidden events. A state that was saved since may have more of them. */
  readonly expiries: number
  /** The data keys of its events. */
  readonly keys: readonly DataKey[] | undefined
}

export class RecentStates {
  /** In the order of their last use. */
  readonly #states = new Map<StateKey, RecentState>()

  get(key: StateKey): RecentState | undefined {
    const state = this.#states.get(key)
    if (state === undefined) return undefined
    this.#states.delete(key)
    this.#states.set(key, state)
    return state
  }

  set(key: StateKey, state: RecentState): void {
    this.#states.delete(key)
    if (state.state.length > MAX_BYTES) return
    this.#states.set(key, state)
    if (this.#states.size <= MAX_STATES) return
    const [oldest] = this.#states.keys()
    this.#states.delete(oldest as StateKey)
  }

  delete(key: StateKey): void {
    this.#states.delete(key)
  }

  /** Drops the states that were made with a data key, which is erased. */
  deleteWith(erased: DataKey): void {
    for (const [key, { keys }] of this.#states) if (keys?.includes(erased)) this.#states.delete(key)
  }

  clear(): void {
    this.#states.clear()
  }
}
