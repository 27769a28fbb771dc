/**
 * Tracks whether a store is receiving other writers' events. A node without its journal is not, nor is a client without
 * its server.
 */
export class Health {
  /** The id of the node that serves the reads, if the store is replicated. */
  node: string | undefined
  #problem: string | undefined
  readonly #listeners = new Set<() => void>()

  /** Why its reads may be stale. */
  get problem(): string | undefined {
    return this.#problem
  }

  set problem(problem: string | undefined) {
    if (problem === this.#problem) return
    this.#problem = problem
    for (const listener of this.#listeners) listener()
  }

  /** Calls back on each change of `problem`, until the returned function is called. */
  watch(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => void this.#listeners.delete(listener)
  }
}
