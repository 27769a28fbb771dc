/** Whether a store receives what others write. A node that has lost its journal does not, nor does a client without its server. */
export class Health {
  /** The id of the node whose copy is read, if it is one. */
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
