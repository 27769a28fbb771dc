// Raises the loss marks of the consumers from which a legal deadline takes events. See docs/internals/problems.md.

import { applyNote } from '../consumers/ownership/handover.js'
import { decodeConsumer } from '../consumers/state/records.js'
import { positionOf } from '../core/codec/checkpoint.js'
import type { Session } from '../core/read/session.js'
import type { StateLog } from '../core/state/state-log.js'
import { type ExpiryStep, newestDue } from '../folds/expiry-step.js'

export class DeadlineLosses {
  readonly #session: Session
  readonly #state: StateLog
  /** The announced losses by consumer, each with the number of the store's expiries before it. */
  readonly #unconfirmed = new Map<string, { readonly since: string; readonly expiry: number }>()

  constructor(session: Session, state: StateLog) {
    this.#session = session
    this.#state = state
  }

  /** Notes the losses of a step before it expires the events. A deadline does not wait for the state log. */
  async announce(step: ExpiryStep): Promise<void> {
    const expiry = this.#session.native.expiries
    step.isUnannounced = false
    try {
      for await (const page of this.#state.find('consumer', '')) {
        for (const { name, value } of page) {
          if (!value) continue
          const { since, filters, after } = decodeConsumer(value)
          const window = { after: positionOf(after) }
          if (!(await newestDue(step, this.#session.withOtherNames(filters), window))) continue
          await applyNote(this.#state, { name, since, note: { expiry } })
          this.#unconfirmed.set(name, { since, expiry })
        }
      }
    } catch {
      step.isUnannounced = true
    }
  }

  /**
   * Notes the announced losses again, now that they have happened. That changes nothing, unless another expiry came
   * first.
   */
  async confirm(): Promise<void> {
    for (const [name, loss] of [...this.#unconfirmed]) {
      const expiry = this.#session.native.expiries - 1
      if (expiry < loss.expiry) continue
      await applyNote(this.#state, { name, since: loss.since, note: { expiry } })
      if (this.#unconfirmed.get(name) === loss) this.#unconfirmed.delete(name)
    }
  }
}
