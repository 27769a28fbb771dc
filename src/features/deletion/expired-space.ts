// Reclaims the space of expired events. This runs beside the application of retention rules, which never waits for it.
import { now } from '../../base/platform.js'
import type { Session } from '../../log/read/session.js'
import type { StateLog } from '../../log/state/state-log.js'
import { renewStates } from '../snapshots/renewal.js'
import { compactExpired } from './compact.js'

/** After a compaction, this many times as long passes before the next one. */
const REST = 100

export class ExpiredSpace {
  readonly #session: Session
  readonly #state: StateLog
  /** Number of deletions when states were last renewed. */
  #renewed = 0
  #running: Promise<void> | undefined
  #restsUntil = Number.NEGATIVE_INFINITY
  /** Whether the files have little that is hidden. A process may have ended before it removed that. */
  #isCompact = false

  constructor(session: Session, state: StateLog) {
    this.#state = state
    this.#session = session
  }

  /** Notes that a rule has hidden events. */
  grow(): void {
    this.#isCompact = false
  }

  /** Removes from the files what rules have hidden, where that is much. Does nothing while it rests or runs. */
  giveBack(): Promise<void> {
    if (this.#isCompact || now() < this.#restsUntil) return Promise.resolve()
    this.#running ??= this.#compact().finally(() => {
      this.#running = undefined
    })
    return this.#running
  }

  async #compact(): Promise<void> {
    const startedAt = now()
    this.#isCompact = true
    try {
      const { hasExpired, deletionEpoch } = this.#session.native
      if (!hasExpired) return
      if (deletionEpoch > this.#renewed) await renewStates(this.#session, this.#state, '')
      this.#renewed = deletionEpoch
      await compactExpired(this.#session)
    } catch (error) {
      this.#isCompact = false
      throw error
    } finally {
      this.#restsUntil = now() + (now() - startedAt) * REST
    }
  }
}
