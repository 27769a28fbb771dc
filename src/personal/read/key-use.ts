// Tracks which subjects' decrypted data a handler uses during one attempt. The attempt's error message may quote that
// data, so this decides which key encrypts the message. docs/internals/encryption.md explains the design.

import { AsyncLocalStorage } from 'node:async_hooks'
import type { DataKey, DataKeys } from '../codec/envelope.js'

/**
 * Whose data was used: the key of the only subject, undefined for none, or 'anybody' for several or unknown subjects.
 */
export type KeyUse = DataKey | 'anybody' | undefined

export const combineUses = (one: KeyUse, other: KeyUse): KeyUse =>
  one === undefined || other === undefined || one === other ? (one ?? other) : 'anybody'

function useOfAll(keys: Iterable<DataKey> | undefined): KeyUse {
  let use: KeyUse
  for (const key of keys ?? []) {
    use = combineUses(use, key)
    if (use === 'anybody') break
  }
  return use
}

/**
 * Answers which keys were used since `count` had a given value. It needs constant space, because two different keys
 * already make the answer 'anybody'.
 */
class UseHistory {
  count = 0
  #last: KeyUse
  #sameSince = 0

  add(use: KeyUse): void {
    if (use !== this.#last) this.#sameSince = this.count
    this.#last = use
    this.count++
  }

  since(count: number): KeyUse {
    if (count === this.count) return undefined
    return count >= this.#sameSince ? this.#last : 'anybody'
  }
}

/** All uses in this thread, for work that has no async context of its own. */
export const allUses: UseHistory = new UseHistory()
/**
 * Uses in the async context of an attempt that has ended. A queue or a pool can run work in such a context on behalf of
 * any running attempt.
 */
const strayUses = new UseHistory()

/**
 * A state whose set of keys may grow after a handler has received it, because `apply` can change the state in place.
 */
export interface LiveKeys {
  readonly keys: Iterable<DataKey> | undefined
}

const current = new AsyncLocalStorage<HandlerAttempt>()

/** One attempt of a handler in a store with encryption. The code that creates it must call `end()`. */
export class HandlerAttempt {
  readonly keys: DataKeys
  /** The value of `keys.erasedUpTo` when the attempt began. It reveals erasures that happen during the attempt. */
  readonly erasedUpTo: number
  readonly #straysBefore = strayUses.count
  #use: KeyUse
  #states: Set<LiveKeys> | undefined
  #hasEnded = false

  /** `given` says whose data the handler already has when the attempt begins. */
  constructor(keys: DataKeys, given: KeyUse) {
    this.keys = keys
    this.erasedUpTo = keys.erasedUpTo
    this.#use = given
  }

  get use(): KeyUse {
    let use = this.#use
    if (this.#hasEnded) return use
    for (const { keys } of this.#states ?? []) use = combineUses(use, useOfAll(keys))
    // A stray use may belong to another attempt, so it must not make its subject this attempt's only subject.
    const stray = strayUses.since(this.#straysBefore)
    return stray === undefined || stray === use ? use : 'anybody'
  }

  run<A extends unknown[], R>(work: (...args: A) => R, ...args: A): R {
    return current.run(this, work, ...args)
  }

  add(use: KeyUse): void {
    if (this.#hasEnded) strayUses.add(use)
    else this.#use = combineUses(this.#use, use)
  }

  watch(state: LiveKeys): void {
    if (!this.#hasEnded) this.#states = (this.#states ?? new Set<LiveKeys>()).add(state)
  }

  end(): void {
    if (this.#hasEnded) return
    this.#use = this.use
    this.#states = undefined
    this.#hasEnded = true
  }
}

/** Call this wherever a program is given decrypted data. */
export function noteUse(use: KeyUse): void {
  if (use === undefined) return
  allUses.add(use)
  current.getStore()?.add(use)
}

export const noteKeys = (keys: Iterable<DataKey> | undefined): void => noteUse(useOfAll(keys))

export function noteLiveKeys(state: LiveKeys): void {
  noteKeys(state.keys)
  current.getStore()?.watch(state)
}
