// An LRU cache of fold states. For a hot entity, it saves a lookup in the state log and the replay of most events.
import type { DataKey } from './codec/envelope.js'
import type { CopiedState, StateKey } from './state/saved-states.js'

const MAX_STATES = 256
/** The size of the largest state that is cached. */
const MAX_BYTES = 4 << 10

export interface RecentState extends CopiedState {
  /** The number of events that were applied since the state was last saved. */
  readonly unsaved: number
  /**
   * How often retention rules had hidden events when it was cached. A state saved since then may cover more hidden
   * events.
   */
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

  /** Drops the states that were computed with a data key that has now been erased. */
  deleteWith(erased: DataKey): void {
    for (const [key, { keys }] of this.#states) if (keys?.includes(erased)) this.#states.delete(key)
  }

  clear(): void {
    this.#states.clear()
  }
}
