// The deletion epoch that a client with a limited token sees. The store's real epoch would reveal how often other tenants
// delete.

import { randomInt } from '../../core/loop/platform.js'
import type { Session } from '../../core/read/session.js'
import { MIN_LIMITED_EPOCH } from '../../remote/rpc/seen.js'
import type { Restriction } from './restriction.js'

export class OwnDeletions {
  /**
   * Increases when a deletion affects the client's events. It starts at a random number, so that a state which was built under
   * another restriction or on another server never looks current. That number is above any store's epoch, so that a server does
   * not mistake it for one of its own after the client's token has changed.
   */
  epoch = randomInt(MIN_LIMITED_EPOCH, 2 ** 48)
  readonly #whole: Session
  readonly #restriction: Restriction
  /** The store's epoch up to which the deletions were examined. */
  #examined: number
  #examining: Promise<void> | undefined

  constructor(whole: Session, restriction: Restriction) {
    this.#whole = whole
    this.#restriction = restriction
    this.#examined = whole.native.deletionEpoch
  }

  /** Updates `epoch` for all deletions so far. Calls that check whether a client's state is current wait for this. */
  async update(): Promise<void> {
    const { deletionEpoch } = this.#whole.native
    while (this.#examined < deletionEpoch) {
      this.#examining ??= this.#examine().finally(() => {
        this.#examining = undefined
      })
      await this.#examining
    }
  }

  async #examine(): Promise<void> {
    const { addon } = this.#whole
    const { deletionEpoch } = addon
    const isTouched = await addon
      .isTouchedSince(this.#restriction.packed, this.#examined)
      .catch(() => true)
    if (isTouched) this.epoch++
    this.#examined = deletionEpoch
  }
}
