// Tracks what keeps an open store from working properly: a lost journal or server, an unavailable bucket, and failing
// background tasks.

import { messageOf } from '../../base/describe.js'
import { bucketReason } from '../../base/errors.js'
import { longWait, Task, type TaskStatus } from '../../base/loop/task.js'
import type { BucketStats } from '../../types/index.js'

const OUTAGE_MESSAGE =
  'A subscription, projection or consumer is waiting for cold events, and keeps trying.'

/**
 * Tracks whether a store is receiving other writers' events. It is not if it is a node that has lost its journal, or a
 * client that has lost its server.
 */
export class Health {
  /** The id of the node that serves the reads, if the store is replicated. */
  node: string | undefined
  /** The failing background tasks that `problems()` lists, because no consumer's status or statistic reports them. */
  readonly failingTasks = new Set<TaskStatus>()
  #problem: string | undefined
  readonly #listeners = new Set<() => void>()
  /** The followers that are waiting for the bucket. They share one task, so that an outage causes one warning. */
  readonly #stalled = new Set<object>()
  #outage: Task | undefined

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
    const error = this.#outage?.problem?.error
    const reason = bucketReason(error)
    return reason && { reason, message: `${OUTAGE_MESSAGE} ${messageOf(error)}` }
  }

  stall(follower: object, error: unknown): void {
    this.#stalled.add(follower)
    this.#outage ??= new Task({
      backoff: [0, 0],
      warning: longWait(OUTAGE_MESSAGE, 'TETRALOG_BUCKET'),
    })
    this.#outage.failed(error)
  }

  resume(follower: object): void {
    if (this.#stalled.delete(follower) && this.#stalled.size === 0) this.#outage = undefined
  }

  /** Calls back on each change of `problem`, until the returned function is called. */
  watch(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => void this.#listeners.delete(listener)
  }
}
