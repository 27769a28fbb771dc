// Backoff for a node that puts item after item. Another node has to read an item before it can put the next, so without pauses
// it would always come too late.
import { now } from '../base/platform.js'

/** The time for which a node puts without a pause: short after another node has put something, and doubled while none does. */
const TURN_MS = [40, 500] as const
/** A pause lasts as long as this many puts. Every fourth is longer, for nodes that are slower. */
const PUTS = 6
const LONGER = 4
const MAX_MS = 200

export class Backoff {
  #turnMs: number = TURN_MS[0]
  #since = now()
  #count = 0

  /** Notes that the node has not put for a while. */
  rested(): void {
    this.#since = now()
  }

  /** Notes that another node has put an item. */
  used(): void {
    this.#turnMs = TURN_MS[0]
    this.rested()
  }

  /** Returns the milliseconds to pause for after a put that has taken `putMs`; mostly 0. */
  after(putMs: number): number {
    const gapMs = Math.min(PUTS * putMs + 2, MAX_MS / LONGER)
    if (now() - this.#since < Math.max(this.#turnMs, 4 * gapMs)) return 0
    this.#turnMs = Math.min(2 * this.#turnMs, TURN_MS[1])
    return ++this.#count % LONGER === 0 ? LONGER * gapMs : gapMs
  }
}
