// The clock and timers for retries, ages and pauses. They are behind an interface so that tests can give an in-memory
// store a fake clock.
import { clearTimeout, dateNow, setTimeout } from './platform.js'

/** A scheduled callback. It keeps the process alive unless `unref()` is called. */
export interface Timer {
  cancel(): void
  ref(): void
  unref(): void
}

export interface Time {
  /** Returns milliseconds since 1970. Like the system clock, the result may go backwards. */
  now(): number
  /**
   * Calls back once, in a later turn of the event loop. Delays are capped at 24 days. Pass `maintenance` for work that
   * may run late: when a test advances a fake clock by a long step, such a callback runs only once, at the end.
   */
  after(ms: number, callback: () => void, kind?: 'maintenance'): Timer
  /** Registers running work. A fake clock waits for it before firing the next timer. */
  during(work: Promise<unknown>): void
  /** Makes a fake clock stop at every due timer instead of jumping ahead, until the returned function is called. */
  stepThrough?(): () => void
}

// Node.js treats a delay of more than 2^31 - 1 ms as one millisecond.
const MAX_DELAY_MS = 24 * 24 * 3_600_000

/** The system clock, with the timers of Node.js. */
export const systemTime: Time = {
  now: dateNow,
  after(ms, callback) {
    const timeout = setTimeout(callback, Math.min(ms, MAX_DELAY_MS))
    return {
      cancel: () => clearTimeout(timeout),
      ref: () => void timeout.ref(),
      unref: () => void timeout.unref(),
    }
  },
  during() {},
}

/** Settles like `promise`, but resolves with `otherwise` after `ms` milliseconds of real time. */
export async function within<T, U>(
  ms: number,
  promise: T | Promise<T>,
  otherwise: U,
): Promise<T | U> {
  let timer: NodeJS.Timeout | undefined
  const late = new Promise<U>((resolve) => {
    timer = setTimeout(resolve, ms, otherwise)
  })
  try {
    return await Promise.race([promise, late])
  } finally {
    clearTimeout(timer)
  }
}
