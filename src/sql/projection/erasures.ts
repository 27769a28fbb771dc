// Reads the erasures in a store's vault for a projection. An erasure leaves no trace in the store itself, and may have
// been made through another store with the same vault.

import { LogQuery } from '../../core/read/query.js'
import { newestPosition, type Session } from '../../core/read/session.js'
import { ERASED } from '../../personal/codec/vault-facts.js'
import { type Mark, markOf, NO_ERASURES } from './marks.js'

const ERASURES = [{ fact: [ERASED] }]

export class Erasures {
  /** The newest erasure that `look()` has seen. */
  newest: Mark = NO_ERASURES
  readonly #vault: Session
  #searchedUpTo = -1

  constructor(vault: Session) {
    this.#vault = vault
  }

  /** Updates `newest`. It asks the vault only if this process knows that its log has changed. */
  async look(): Promise<void> {
    const { native } = this.#vault
    native.catchUpNow()
    if (native.newest() !== this.#searchedUpTo) await this.#search(native.newest())
  }

  /** Updates `newest`, and returns a mark if the vault has it. After a restore, all erasures have to be repeated. */
  async verified(mark: Mark): Promise<Mark> {
    await this.look()
    if (mark.at < 0 || (mark.at === this.newest.at && mark.digest === this.newest.digest))
      return mark
    const head = await newestPosition(this.#vault)
    await this.#search(head)
    const isThere =
      mark.at <= head &&
      markOf(mark.at, await this.#vault.checkpointAt(mark.at)).digest === mark.digest
    return isThere ? mark : NO_ERASURES
  }

  async subjectsBetween(after: Mark, last: Mark): Promise<Set<string>> {
    const subjects = new Set<string>()
    const query = new LogQuery(this.#vault, ERASURES, { after: after.at, asOf: last.at })
    for await (const { entity } of after.at < last.at ? query : []) subjects.add(entity)
    return subjects
  }

  async #search(asOf: number): Promise<void> {
    const event = await new LogQuery(this.#vault, ERASURES, { asOf, backwards: true }).first()
    const newest = event ? markOf(event.position, event.checkpoint) : NO_ERASURES
    // Searches may overlap. An older result counts only if the vault has been restored.
    if (asOf < this.#searchedUpTo && this.#searchedUpTo <= this.#vault.native.newest()) return
    this.newest = newest
    this.#searchedUpTo = asOf
  }
}
