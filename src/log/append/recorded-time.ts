// The warning for recorded times that are ahead of the machine's clock.

import { dateNow } from '../../base/platform.js'
import { isFirstWarning, warn } from '../../base/warnings.js'

// Smaller differences are harmless.
const MIN_SECONDS_AHEAD = 60

/** Warns, once per process, that recorded times will not advance until the system clock has caught up with them. */
export function checkRecordedTime(secondsAhead: number, path: string | undefined): void {
  if (secondsAhead < MIN_SECONDS_AHEAD || !isFirstWarning('recorded ahead')) return
  const time = new Date(dateNow() + secondsAhead * 1000).toISOString()
  const store = path === undefined ? 'A store in memory' : `The store at ${path}`
  warn(
    'TETRALOG_RECORDED_AHEAD',
    `${store} has an event that was recorded at ${time}, which is in the future: the clock of this machine was ahead, or ` +
      'is behind. recordedAt never goes back, so new events get that same time until the clock reaches it. Their clocks and ids ' +
      'follow the clock of this machine. Correct the clock if it is wrong; otherwise read the time from event.clock meanwhile.',
  )
}
