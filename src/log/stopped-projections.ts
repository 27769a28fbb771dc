// Remembers the in-memory projections of an open store that have failed, so that `problems()` can list them. An entry
// is removed when its projection is closed or started again.

import type { Problem } from '../types/index.js'

/** Without a limit, a program that starts a projection for each request could fill the memory. */
const MAX_ENTRIES = 100

export class StoppedProjections {
  readonly #entries = new Map<object, { readonly id: string; readonly problem: Problem }>()

  /** Records a failed projection. `id` stays the same when the projection is started again. */
  add(projection: object, id: string, problem: Problem): void {
    if (this.#entries.size < MAX_ENTRIES) this.#entries.set(projection, { id, problem })
  }

  noteClosed(projection: object): void {
    this.#entries.delete(projection)
  }

  /** Removes the entries of a projection that is started again. `idOf` is called only if there are entries. */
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
