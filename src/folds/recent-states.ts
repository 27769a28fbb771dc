// The in-memory cache of fold states. A command continues from the state that the previous command has cached, and a
// load of a long history starts from the cached state too. Only folds see these states: `decide` and callers get
// copies.

import { perStore } from '../core/context.js'
import { contentBytes } from '../core/read/event.js'
import type { DataKey } from '../personal/codec/envelope.js'
import type { RecordedEvent } from '../types/index.js'
import type { SavedHead, StateKey } from './snapshots/saved-states.js'

/** The size limit for each of the cache's two generations. Sizes are estimates. */
const GENERATION_BYTES = 4 << 20
/** The estimated size of an entry without its state and key. */
const ENTRY_BYTES = 300
/**
 * The admission policy. Each hit on a current state earns credit for this many new states, up to `MAX_CREDIT`. Without
 * credit, only one new state in `SAMPLE` is cached.
 */
const CREDIT = 2
const MAX_CREDIT = 2048
const SAMPLE = 32
/**
 * A client guesses by deciding on a cached state without verifying it first. It stops guessing once this share of
 * cached states is outdated, averaged over about `AVERAGED` commands.
 */
const MAX_OUTDATED_SHARE = 0.25
const AVERAGED = 32

/**
 * The counters that track everything that can change a state, apart from new events. A stamp is taken before the state
 * is read.
 */
export interface Stamp {
  readonly deletionEpoch: number
  readonly expiries: number
  /** See snapshots/corrections.ts. */
  readonly correction: number
  /** See `RecentStates.era`. */
  readonly era: number
}

/**
 * Tracks the sizes of the events that were applied to a state. A string in the state may be a slice of an event's text,
 * and then keeps that whole text in memory.
 */
export class EventSizes {
  #total: number
  #largest: number

  constructor(before?: EventSizes) {
    this.#total = before ? before.#total : 0
    this.#largest = before ? before.#largest : 0
  }

  add(bytes: number): void {
    this.#total += bytes
    this.#largest = Math.max(this.#largest, bytes)
  }

  /** Returns an upper bound for the memory that this many sliced strings can retain. */
  heldBy(slices: number): number {
    return Math.min(this.#total, slices * this.#largest)
  }

  /** Records that the state retains none of the events that were applied so far. */
  clear(): void {
    this.#total = 0
    this.#largest = 0
  }

  addAll(events: readonly RecordedEvent[]): void {
    for (const event of events) this.add(contentBytes(event))
  }
}

export interface RecentState<S = unknown> extends Pick<SavedHead, 'revision' | 'madeBy' | 'facts'> {
  /** It becomes the encrypted key once the state has a decrypted event. */
  key: StateKey
  readonly filters: SavedHead['filters'] | undefined
  readonly stamp: Stamp
  /** The data keys with which the state's events were decrypted. */
  keys: readonly DataKey[] | undefined
  state: S
  /**
   * The version or position up to which the state is complete. It is NaN while pending events are applied, and stays
   * NaN if their append fails.
   */
  offset: number
  /** The position of the newest event that the state depends on. */
  position: number
  /**
   * The number of events in the state. `unsaved` is the number of those that no saved state includes. A snapshot counts
   * as infinitely many events.
   */
  events: number
  unsaved: number
  /**
   * Whether the next command must verify the state instead of guessing. It is set if the last command would have
   * guessed wrong, or may have been a repeat.
   */
  readonly needsCheck: boolean
  /** Whether a copy has shown that `state` is a tree of plain objects and arrays. */
  isTree: boolean
  readonly sizes: EventSizes
  /** The size that the cache has charged for this entry. */
  bytes: number
}

/** Evicts whole generations instead of the least recently used entry, so that most hits need not modify a map. */
export class RecentStates {
  /** Incremented by each `clear()`. A state whose load began in an earlier era is not cached. */
  era = 0
  /**
   * The stamp that a command took last, and the number of lock tickets issued by then. Commands with an earlier ticket
   * can reuse it.
   */
  lastStamp: { readonly stamp: Stamp | undefined; readonly tickets: number } | undefined
  #young = new Map<StateKey, RecentState>()
  #old = new Map<StateKey, RecentState>()
  #youngBytes = 0
  #credit = MAX_CREDIT
  #outdatedShare = 0

  get(key: StateKey): RecentState | undefined {
    const young = this.#young.get(key)
    const state = young ?? this.#old.get(key)
    if (young === undefined && state !== undefined) this.set(state, state.bytes)
    return Number.isNaN(state?.offset) ? undefined : state
  }

  /** Adds a state, or updates its size. */
  set(state: RecentState, bytes: number): void {
    const { key } = state
    if (state.stamp.era !== this.era) return
    // A key may have been erased while a command had the state.
    if (bytes > GENERATION_BYTES || state.keys?.some(({ isErased }) => isErased))
      return void this.delete(key)
    const before = this.#young.get(key)
    this.#youngBytes += bytes + (before ? -before.bytes : ENTRY_BYTES + 2 * key.length)
    state.bytes = bytes
    if (before !== state) this.#young.set(key, state)
    if (this.#youngBytes < GENERATION_BYTES) return
    this.#old = this.#young
    this.#young = new Map()
    this.#youngBytes = 0
  }

  /**
   * Whether a command should cache a new state. Caching costs memory and garbage collection time, which are wasted
   * unless the state is used again.
   */
  admits(): boolean {
    if (--this.#credit > -SAMPLE) return this.#credit >= 0
    this.#credit = 0
    return true
  }

  /** Records whether the state that a command has found here was still current. */
  noteUse(wasCurrent: boolean): void {
    this.#outdatedShare += (Number(!wasCurrent) - this.#outdatedShare) / AVERAGED
    if (wasCurrent) this.#credit = Math.min(Math.max(this.#credit, 0) + CREDIT, MAX_CREDIT)
  }

  get areMostlyCurrent(): boolean {
    return this.#outdatedShare < MAX_OUTDATED_SHARE
  }

  delete(key: StateKey): void {
    this.#young.delete(key)
    this.#old.delete(key)
  }

  /** Drops the states that were computed with a data key that has been erased. */
  deleteWith(erased: DataKey): void {
    for (const states of [this.#young, this.#old])
      for (const { key, keys } of states.values()) if (keys?.includes(erased)) states.delete(key)
  }

  clear(): void {
    this.era++
    this.lastStamp = undefined
    this.#young.clear()
    this.#old.clear()
    this.#youngBytes = 0
  }
}

export const recentStates = perStore(() => new RecentStates())
