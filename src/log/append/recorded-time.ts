// The warning for recorded times that are ahead of the machine's clock.

import { dateNow } from '../../base/platform.js'
import { warn } from '../../base/warnings.js'

// A difference of fewer seconds misleads nobody.
const WORTH_A_WARNING_S = 60
let hasWarned = false

/** Warns, once in a process, that recorded times are frozen until the machine's clock has reached them. */
export function checkRecordedTime(secondsAhead: number, path: string | undefined): void {
  if (secondsAhead < WORTH_A_WARNING_S || hasWarned) return
  hasWarned = true
  const time = new Date(dateNow() + secondsAhead * 1000).toISOString()
  const store = path === undefined ? 'A store in memory' : `The store at ${path}`
  warn(
    'TETRALOG_RECORDED_AHEAD',
    `${store} has an event that was recorded at ${time}, which is in the future: the clock of this machine was ahead, or ` +
      'is behind. recordedAt never goes back, so new events get the same time until it has come. Their clocks and ids ' +
      'follow the clock of this machine. Set that if it is wrong; otherwise read the time from event.clock meanwhile.',
  )
}
