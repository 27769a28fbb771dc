// Remembers the in-memory projections of an open store that have failed, for `problems()`. An entry goes when its
// projection is closed, or when the same one is started again.

import type { Problem } from '../types/index.js'

/** A program that starts a projection for each request could otherwise fill the memory. */
const MAX_ENTRIES = 100

export class StoppedProjections {
  readonly #entries = new Map<object, { readonly id: string; readonly problem: Problem }>()

  /** `id` is the same for each start of one projection. */
  add(projection: object, id: string, problem: Problem): void {
    if (this.#entries.size < MAX_ENTRIES) this.#entries.set(projection, { id, problem })
  }

  noteClosed(projection: object): void {
    this.#entries.delete(projection)
  }

  /** The id is computed only if there is an entry to compare it with. */
  noteStarted(idOf: () => string): void {
    if (this.#entries.size === 0) return
    const started = idOf()
    for (const [projection, { id }] of this.#entries)
      if (id === started) this.#entries.delete(projection)
  }

  list(): Problem[] {
    return [...this.#entries.values()].map(({ problem }) => problem)
  }
}
