// A warning for calls of upTo() that wait long for a handler. The handler may have made the call itself, and then neither ends.
// Such a call cannot be distinguished from others, so it is not rejected.

import type { Time, Timer } from '../../base/loop/time.js'
import { warn } from '../../base/warnings.js'
import type { RunningHandlers } from './running-handlers.js'

const LONG_MS = 10_000

/** The warning comes once in a process. */
let hasWarned = false

/** Warns if a handler of an event up to `upTo` still runs after a long time, unless the timer is cancelled before. */
export function warnOfLongWait(
  consumer: string,
  upTo: number,
  handlers: RunningHandlers,
  time: Time,
): Timer {
  const before = handlers.deliveries.filter(({ position }) => position <= upTo)
  const timer = time.after(LONG_MS, () => {
    const running = handlers.deliveries
    const slow = before.find((delivery) => running.includes(delivery))
    if (slow === undefined || hasWarned) return
    hasWarned = true
    warn(
      'TETRALOG_LONG_WAIT',
      `upTo() of the consumer '${consumer}' has waited 10 seconds for the handler of the event at position ${slow.position}. If this handler awaits upTo() itself, neither ends.`,
    )
  })
  timer.unref()
  return timer
}
