// Tracks what keeps an open store from working properly: a lost journal or server, an unavailable bucket, and the
// conditions that its components have raised.

import type { BucketStats } from '../../types/index.js'
import { messageOf } from '../errors/describe.js'
import { bucketReason, fromNative } from '../errors/errors.js'
import type { Task } from '../loop/task.js'
import { Conditions } from './conditions.js'

const OUTAGE_MESSAGE =
  'A subscription, projection or consumer is waiting for cold events, and keeps trying.'

/**
 * Tracks whether a store is receiving other writers' events. It is not if it is a node that has lost its journal, or a
 * client that has lost its server.
 */
export class Health {
  /** The id of the node that serves the reads, if the store is replicated. */
  node: string | undefined
  /** Whether the store is a node, or a client of one, that does not have the option `reads: 'local'`. */
  hasCurrentReads = false
  readonly conditions = new Conditions()
  /** The periodic check for problems, which lives as long as this object. */
  checks: Task | undefined
  /** Why a node's last write to its journal failed. It may still be able to read there. */
  writeProblem: string | undefined
  #problem: string | undefined
  readonly #listeners = new Set<() => void>()
  /** The followers that are waiting for the bucket. */
  readonly #stalled = new Set<object>()
  #outage: unknown

  /** Why the store's reads may be stale, or undefined if it is receiving events. */
  get problem(): string | undefined {
    return this.#problem
  }

  set problem(problem: string | undefined) {
    if (problem === this.#problem) return
    this.#problem = problem
    for (const listener of this.#listeners) listener()
  }

  /** Why followers are waiting for cold events. */
  get bucketProblem(): BucketStats['problem'] {
    const error = this.#outage
    const reason = bucketReason(error)
    return reason && { reason, message: `${OUTAGE_MESSAGE} ${messageOf(error)}` }
  }

  stall(follower: object, error: unknown): void {
    this.#stalled.add(follower)
    this.#outage = fromNative(error)
  }

  resume(follower: object): void {
    if (this.#stalled.delete(follower) && this.#stalled.size === 0) this.#outage = undefined
  }

  close(): void {
    this.checks?.stop()
    this.conditions.close()
  }

  /** Calls back on each change of `problem`, until the returned function is called. */
  watch(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => void this.#listeners.delete(listener)
  }
}
