// Reclaims the disk space of expired events in the background. Retention rules never wait for it.

import { now } from '../../core/loop/platform.js'
import type { Session } from '../../core/read/session.js'
import type { StateLog } from '../../core/state/state-log.js'
import { renewStates } from '../../folds/snapshots/renewal.js'
import { compactExpired } from '../compaction/compact-files.js'

/** The next compaction waits this many times as long as the last one took. */
const COOLDOWN_FACTOR = 100

export class ExpiredSpace {
  readonly #session: Session
  readonly #state: StateLog
  /** The deletion epoch at which saved states were last renewed. */
  #renewedEpoch = 0
  #running: Promise<void> | undefined
  #cooldownUntil = Number.NEGATIVE_INFINITY
  /**
   * Whether there is little space to reclaim. It starts as false, because an earlier process may have ended before it
   * compacted.
   */
  #isCompact = false

  constructor(session: Session, state: StateLog) {
    this.#state = state
    this.#session = session
  }

  /** Records that a rule has expired events. */
  grow(): void {
    this.#isCompact = false
  }

  /**
   * Purges expired events where that frees enough space. Does nothing during the cooldown, and joins a compaction that
   * is running.
   */
  reclaim(): Promise<void> {
    if (this.#isCompact || now() < this.#cooldownUntil) return Promise.resolve()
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
      if (deletionEpoch > this.#renewedEpoch) await renewStates(this.#session, this.#state, '')
      this.#renewedEpoch = deletionEpoch
      await compactExpired(this.#session)
    } catch (error) {
      this.#isCompact = false
      throw error
    } finally {
      this.#cooldownUntil = now() + (now() - startedAt) * COOLDOWN_FACTOR
    }
  }
}
