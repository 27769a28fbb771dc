import { messageOf } from '../../base/describe.js'
import { bucketReason } from '../../base/errors.js'
import { longWait, Task, type TaskStatus } from '../../base/loop/task.js'
import type { BucketStats } from '../../types/index.js'

const WAITS = 'A subscription, projection or consumer is waiting for cold events, and keeps trying.'

/**
 * Tracks whether a store is receiving other writers' events. A node without its journal is not, nor is a client without
 * its server.
 */
export class Health {
  /** The id of the node that serves the reads, if the store is replicated. */
  node: string | undefined
  /** The store's background tasks that are failing, and that no consumer or statistic reports. */
  readonly failingTasks = new Set<TaskStatus>()
  #problem: string | undefined
  readonly #listeners = new Set<() => void>()
  /** The followers that are waiting for the bucket. They share one task, so that an outage causes one warning. */
  readonly #stalled = new Set<object>()
  #outage: Task | undefined

  /** Why its reads may be stale. */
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
    return reason && { reason, message: `${WAITS} ${messageOf(error)}` }
  }

  stall(follower: object, error: unknown): void {
    this.#stalled.add(follower)
    this.#outage ??= new Task({ backoff: [0, 0], warning: longWait(WAITS, 'TETRALOG_BUCKET') })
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
