// Lists the in-memory projections of an open store that have failed. An entry ends when its projection is closed or
// started again.

import { perStore } from '../../core/context.js'
import type { Conditions, Finding } from '../../core/health/conditions.js'

export class StoppedProjections {
  readonly #conditions: Conditions
  readonly #ids = new Map<object, string>()

  constructor(conditions: Conditions) {
    this.#conditions = conditions
  }

  /** Records a failed projection, and logs it after `afterMs`. `id` stays the same when the projection is started again. */
  add(projection: object, id: string, problem: Finding, afterMs: number): void {
    this.#conditions.raise(projection, problem, afterMs)
    if (this.#conditions.has(projection)) this.#ids.set(projection, id)
  }

  noteClosed(projection: object): void {
    this.#ids.delete(projection)
    this.#conditions.end(projection)
  }

  /** Ends the entries of a projection that is started again. `idOf` is called only if there are entries. */
  noteStarted(idOf: () => string): void {
    if (this.#ids.size === 0) return
    const started = idOf()
    for (const [projection, id] of this.#ids) if (id === started) this.noteClosed(projection)
  }
}

export const stoppedProjections = perStore(
  ({ session }) => new StoppedProjections(session.health.conditions),
)
