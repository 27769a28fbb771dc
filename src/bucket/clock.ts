// Dates restore points, by the server's clock if its responses have a date, and otherwise by this machine's. When a
// machine's clock jumps, the time before or after may be the wrong one, so each point records the jumps that were
// noticed. See docs/internals/bucket.md.

import { dateNow, now } from '../core/loop/platform.js'
import type { Bucket } from './backends/bucket.js'
import { MAX_PEAKS, type Point } from './format.js'
import type { SetProblem } from './problems.js'

const DAY_MS = 86_400_000
/** Clocks that differ by less than this count as equal. */
export const TOLERANCE_MS = 5000

export type PointTime = Pick<Point, 'at' | 'skipped' | 'peaks' | 'latest'>

/**
 * Returns the earliest and the latest time that the server's clock can show, as estimated from its last response. They
 * differ if the machine has been suspended since, which stops its monotonic clock, or if its wall clock has been set.
 */
export function serverTimes({ server }: Bucket): readonly [number, number] | undefined {
  if (server?.clockOffset === undefined) return undefined
  const earliest = Math.round(now() + server.clockOffset)
  const byWallClock = dateNow() + (server.wallClockOffset ?? -Infinity)
  return [earliest, Math.max(earliest, byWallClock)]
}

/** Returns the later estimate, because a point that is dated too early would restore writes from after `asOf`. */
export const serverTime = (bucket: Bucket): number | undefined => serverTimes(bucket)?.[1]

/** Returns the current time. It prefers this machine's clock if the server's agrees, which has only whole seconds. */
export function timeAt(bucket: Bucket): number {
  const [own, server = own] = [dateNow(), serverTime(bucket)]
  return Math.abs(server - own) < TOLERANCE_MS ? own : server
}

/** The time of a restore point by whichever clock shows the latest, so that a restore has nothing from after its `asOf`. */
export const latestTime = ({ at, latest = at }: PointTime): number => Math.max(at, latest)

/** The time by which restore points expire. It never goes back, and no jump moves it by more than a day. */
export const historyTime = ({ at, skipped = 0 }: PointTime): number => at - skipped

/**
 * Whether a point may have been made after `time`, although it is dated earlier. This can happen if the clocks
 * disagree, or if the clock had been set back to before the time of an earlier point (a peak). A peak that is still in
 * the future is ignored, because it shows that the earlier clock was the wrong one.
 */
export function mayBeLaterThan(
  { at, latest = at, peaks = [] }: PointTime,
  time: number,
  present: number,
): boolean {
  if (at <= time && latest > time && latest - at >= TOLERANCE_MS) return true
  const isPastAll = time >= present && peaks.every((peak) => peak <= time)
  return at <= time && !isPastAll && peaks.some((peak) => peak <= Math.max(present, time))
}

export class HistoryClock {
  /** Counts the clock's jumps. Each needs a new manifest, because a restore by time stops at the first later point. */
  jumps = 0
  readonly #bucket: Bucket
  readonly #historyMs: number
  readonly #setProblem: SetProblem
  #last: PointTime | undefined
  #readAt: number | undefined

  constructor(
    bucket: Bucket,
    last: PointTime | undefined,
    historyMs: number,
    setProblem: SetProblem,
  ) {
    this.#bucket = bucket
    this.#last = last
    this.#historyMs = historyMs
    this.#setProblem = setProblem
  }

  /** Returns the time of a new restore point, whose newest event was recorded at `recordedAt`. */
  next(recordedAt = 0): PointTime {
    const latest = Math.max(dateNow(), recordedAt)
    const [time, readAt] = [timeAt(this.#bucket), now()]
    const { at: before = time, skipped: earlier = 0, peaks: known = [] } = this.#last ?? {}
    const jump = time - before - Math.round(readAt - (this.#readAt ?? readAt))
    const estimates = serverTimes(this.#bucket)
    const isTrusted = estimates !== undefined && estimates[1] - estimates[0] < TOLERANCE_MS
    const isBack = time <= before - TOLERANCE_MS
    const isAhead = jump > DAY_MS && !isTrusted
    const at = isBack ? time : Math.max(time, before)
    const skipped = earlier + (isBack ? jump : isAhead ? jump - DAY_MS : 0)
    const peaks = isTrusted ? [] : [...known, before].filter((peak) => peak > at).slice(-MAX_PEAKS)
    if (isBack || peaks.length !== known.length) this.jumps++
    if (isBack && !isTrusted)
      this.#report(
        time,
        before,
        'If it is slow, correct it: a restore by time leaves out the points made meanwhile.',
      )
    else if (isAhead && jump >= this.#historyMs)
      this.#report(time, before, 'In case it is wrong, the restore points have aged by only a day.')
    else this.#setProblem('clock', undefined)
    this.#readAt = readAt
    this.#last = { at, ...(skipped !== 0 && { skipped }), ...(peaks.length > 0 && { peaks }) }
    return latest > at ? { ...this.#last, latest } : this.#last
  }

  #report(time: number, before: number, advice: string): void {
    const [shown, last] = [time, before].map((one) => new Date(one).toISOString())
    const message = `This machine's clock shows ${shown}, but the last restore point in ${this.#bucket.label} is of ${last}. ${advice}`
    this.#setProblem('clock', { code: 'CLOCK_OFF', message })
  }
}
