// One memory limit shared by all callers of a server, whichever protocol they use.

/** Calls up to this size are never refused, so that a few large calls cannot lock out all others. */
export const SMALL_CALL_BYTES = 64 * 1024

/**
 * Whether a token may hold `own` bytes if all tokens together would then hold `total`. A token that holds little may
 * exceed the limit by a quarter, so that one token cannot lock the others out by using it all.
 */
export const hasRoom = (limit: number, total: number, own: number): boolean =>
  total <= limit || (own <= limit / 8 && total <= limit * 1.25)

export const MEMORY_LEVELS = ['normal', 'elevated', 'critical'] as const
export type MemoryLevel = (typeof MEMORY_LEVELS)[number]

/** The fractions of the limit at which the level becomes `elevated` and `critical`. */
const THRESHOLDS = [0.7, 0.9]
/** Usage must fall this far below a threshold before the level drops, so that a steady load does not make it flap. */
const HYSTERESIS = 0.1

/** The part of a budget that one token is using. */
export interface TokenUsage {
  heldBytes: number
}

export class MemoryBudget {
  readonly limit: number
  readonly #onLevel: ((level: MemoryLevel) => void) | undefined
  #used = 0
  #level = 0

  constructor(limit: number, onLevel?: (level: MemoryLevel) => void) {
    this.limit = limit
    this.#onLevel = onLevel
  }

  /** The bytes of all reservations. */
  get used(): number {
    return this.#used
  }

  get level(): MemoryLevel {
    return MEMORY_LEVELS[this.#level] as MemoryLevel
  }

  /** Only `Reservation` may call this. */
  add(bytes: number): void {
    this.#used += bytes
    const share = this.#used / this.limit
    const level = THRESHOLDS.filter(
      (threshold, nth) => share >= threshold - (nth < this.#level ? HYSTERESIS : 0),
    ).length
    if (level === this.#level) return
    this.#level = level
    this.#onLevel?.(this.level)
  }
}

/** The memory that one call has reserved in a budget. */
export class Reservation {
  /** The usage of the call's token. It may be set only while nothing is reserved. */
  holder: TokenUsage | undefined
  readonly #budget: MemoryBudget
  #bytes = 0

  constructor(budget: MemoryBudget, holder?: TokenUsage) {
    this.#budget = budget
    this.holder = holder
  }

  /** Whether the budget allows this call to hold a total of `bytes`. */
  fits(bytes: number): boolean {
    if (bytes <= SMALL_CALL_BYTES) return true
    const { limit, used } = this.#budget
    const more = bytes - this.#bytes
    return hasRoom(limit, used + more, (this.holder?.heldBytes ?? used) + more)
  }

  /** Grows the reservation to `bytes`. Returns false, and changes nothing, if the budget has no room. */
  growTo(bytes: number): boolean {
    if (bytes <= this.#bytes) return true
    if (!this.fits(bytes)) return false
    this.setTo(bytes)
    return true
  }

  /** Accounts for memory that is already in use, even beyond the limit. The caller must then stop allocating. */
  setTo(bytes: number): void {
    const more = (bytes > SMALL_CALL_BYTES ? bytes : 0) - this.#bytes
    if (more === 0) return
    this.#bytes += more
    if (this.holder !== undefined) this.holder.heldBytes += more
    this.#budget.add(more)
  }

  release(): void {
    this.setTo(0)
  }
}
