// One memory limit shared by all callers of a server, whichever protocol they use.

/** A call of up to this size is never refused, so that a few large ones cannot lock out all others. */
export const SMALL_CALL_BYTES = 64 * 1024

export class MemoryBudget {
  readonly limit: number
  /** The bytes of all reservations. Only they change it. */
  used = 0

  constructor(limit: number) {
    this.limit = limit
  }
}

/** The share of one call in a budget. */
export class Reservation {
  readonly #budget: MemoryBudget
  #bytes = 0

  constructor(budget: MemoryBudget) {
    this.#budget = budget
  }

  /** Raises it to the bytes that the call holds now. Returns false, and changes nothing, if the budget has no room. */
  growTo(bytes: number): boolean {
    if (bytes <= SMALL_CALL_BYTES || bytes <= this.#bytes) return true
    const used = this.#budget.used + bytes - this.#bytes
    if (used > this.#budget.limit) return false
    this.#budget.used = used
    this.#bytes = bytes
    return true
  }

  /** Sets it to bytes that are held already, even beyond the limit. Their holder has to stop taking more then. */
  setTo(bytes: number): void {
    const counted = bytes > SMALL_CALL_BYTES ? bytes : 0
    this.#budget.used += counted - this.#bytes
    this.#bytes = counted
  }

  release(): void {
    this.setTo(0)
  }
}
