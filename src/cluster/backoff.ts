// Makes a node that writes continuously pause now and then. Another node must read the latest entry before it can put
// the next one, so without pauses it would lose every race.
import { now } from '../core/loop/platform.js'

/** The shortest and longest time between pauses. It is reset when another node writes, and doubles while none does. */
const TURN_MS = [40, 500] as const
/** A pause lasts as long as this many puts. Every fourth pause is four times as long, to let slower nodes in. */
const PUTS_PER_PAUSE = 6
const LONG_PAUSE_FACTOR = 4
const MAX_PAUSE_MS = 200

export class ProposalBackoff {
  #turnMs: number = TURN_MS[0]
  #since = now()
  #count = 0

  /** Records that this node has paused or been idle, which starts a new turn. */
  notePause(): void {
    this.#since = now()
  }

  /** Records that another node has put an entry. */
  noteOtherWriter(): void {
    this.#turnMs = TURN_MS[0]
    this.notePause()
  }

  /** Returns how many milliseconds to pause after a put that took `putMs`. That is usually 0. */
  pauseAfter(putMs: number): number {
    const gapMs = Math.min(PUTS_PER_PAUSE * putMs + 2, MAX_PAUSE_MS / LONG_PAUSE_FACTOR)
    if (now() - this.#since < Math.max(this.#turnMs, 4 * gapMs)) return 0
    this.#turnMs = Math.min(2 * this.#turnMs, TURN_MS[1])
    return ++this.#count % LONG_PAUSE_FACTOR === 0 ? LONG_PAUSE_FACTOR * gapMs : gapMs
  }
}
