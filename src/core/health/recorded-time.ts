// Reports recorded times that are ahead of the machine's clock.

import { clearInterval, dateNow, setInterval } from '../loop/platform.js'
import type { Conditions } from './conditions.js'

/** Smaller differences are harmless. */
export const MIN_SECONDS_AHEAD = 60
const KEY = 'recorded ahead'
const CHECK_MS = 1000

/** Lists a problem until the system clock has nearly reached the recorded time, which stands still until then. */
export function reportRecordedAhead(
  conditions: Conditions,
  secondsAhead: number,
  path: string | undefined,
): void {
  if (conditions.has(KEY)) return
  const recordedAt = dateNow() + secondsAhead * 1000
  const minute = `${new Date(recordedAt).toISOString().slice(0, 16)}Z`
  const store = path === undefined ? 'A store in memory' : `The store at ${path}`
  const message =
    `${store} has an event that was recorded at about ${minute}, which is in the future: the clock of this machine was ahead, or ` +
    'is behind. recordedAt never goes back, so new events get that same time until the clock reaches it. Their clocks and ids ' +
    'follow the clock of this machine. Correct the clock if it is wrong; otherwise read the time from event.clock meanwhile.'
  conditions.raise(KEY, { code: 'RECORDED_AHEAD', message })
  // Half the limit, so that the next append does not raise the problem again.
  const timer = setInterval(() => {
    if (!conditions.isClosed && recordedAt - dateNow() > (MIN_SECONDS_AHEAD / 2) * 1000) return
    clearInterval(timer)
    conditions.end(KEY)
  }, CHECK_MS).unref()
}
