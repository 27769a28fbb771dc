// The clock and timers for retries, ages and pauses. An in-memory store can have a fake clock, which only a test advances.
import { clearTimeout, dateNow, setTimeout } from '../platform.js'

/** A callback that is due later. It keeps the process alive unless it is unref'd. */
export interface Timer {
  cancel(): void
  ref(): void
  unref(): void
}

export interface Time {
  /** Milliseconds since 1970 by the system clock. They may go back. */
  now(): number
  /**
   * Calls back once, in a later turn of the event loop. A delay of more than 24 days ends after 24 days. Work that may come
   * late is `maintenance`: if a test moves its time by a long step, that is called once, at the end.
   */
  after(ms: number, callback: () => void, kind?: 'maintenance'): Timer
  /** Notes work that goes on, for which a step of a test has to wait before it calls back again. */
  during(work: Promise<unknown>): void
  /** Makes a test's clock stop at each due time for everybody, instead of jumping ahead. Returns the function that ends this. */
  stepThrough?(): () => void
}

// Node.js takes longer delays for one millisecond.
const MAX_DELAY_MS = 24 * 24 * 3_600_000

/** The machine's clock, and timers of Node.js. */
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

/** Settles like a promise, or resolves with `otherwise` if that takes longer than some milliseconds of the machine's time. */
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
