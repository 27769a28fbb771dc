// Decides whether the thread that has received an append also commits it. This saves two thread wake-ups, but blocks
// the event loop during the sync. It is therefore done only while appends arrive one at a time and the disk is fast.
// See docs/internals/append.md.

import { now, perProcess, setImmediate } from '../core/loop/platform.js'

/** The disk counts as quick while the average commit takes less than this. */
const QUICK_MS = 1
/** The exponential moving average of the commit time covers about this many appends. */
const AVERAGED = 32
/**
 * The average starts at this value, and is raised to it whenever appends overlap. It is above `QUICK_MS`, so several
 * quick lone appends must complete before this thread commits any itself.
 */
const RESET_MS = 1.25

const thread = perProcess(() => ({ quickMs: 0, commits: 0 }))

/** Lets this thread commit lone appends. Never call it on the program's thread, which must not wait for the disk. */
export function commitLoneAppends(quickMs = QUICK_MS): void {
  thread.quickMs = quickMs
}

/** Counts the appends that this thread has committed itself. */
export const loneCommits = (): number => thread.commits

export class LoneAppends {
  #averageMs = RESET_MS
  /** The arrival time of the lone append that is being committed. */
  #beganAt: number | undefined
  /**
   * Detects concurrent callers. Appends that arrive while this thread is blocked in a commit are never pending at the
   * same time, but they are all read in the same turn of the event loop.
   */
  #hasCommittedInTurn = false

  readonly #endTurn = (): void => {
    this.#hasCommittedInTurn = false
  }

  /**
   * Returns whether to commit a submission on this thread. Call it for every submission. `isAlone` means that the
   * submission is one short append, and that no other is pending. `needsOnlySync` returns whether the thread would wait
   * only for the disk, and is called only if all other conditions hold.
   */
  begin(isAlone: boolean, needsOnlySync: () => boolean): boolean {
    const { quickMs } = thread
    if (quickMs === 0) return false
    const isQuick = this.#averageMs < quickMs
    if (!isAlone || this.#hasCommittedInTurn || (isQuick && !needsOnlySync())) {
      this.#averageMs = Math.max(this.#averageMs, RESET_MS)
      return false
    }
    this.#beganAt = now()
    if (!isQuick) return false
    thread.commits++
    this.#hasCommittedInTurn = true
    setImmediate(this.#endTurn)
    return true
  }

  /** Call this when outcomes are ready, whichever thread has committed their appends. */
  end(): void {
    if (this.#beganAt === undefined) return
    this.#averageMs += (now() - this.#beganAt - this.#averageMs) / AVERAGED
    this.#beganAt = undefined
  }
}
