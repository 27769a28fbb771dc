// How long a bucket keeps restore points.
import { dateNow } from '../core/loop/platform.js'

const DAY_MS = 86_400_000
const LATEST_DATE = 8.64e15
export const DEFAULT_HISTORY_MS = 7 * DAY_MS
/** The longest time between a writer's garbage collections. */
export const COLLECT_MS = DAY_MS

/** Returns the time by which a running writer has deleted the restore points from before `time`. */
export const restorePointsExpiry = (time: number, historyMs = DEFAULT_HISTORY_MS): number =>
  Math.min(Math.max(time + historyMs, dateNow()) + COLLECT_MS, LATEST_DATE)
