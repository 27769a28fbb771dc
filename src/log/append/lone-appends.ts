// Decides whether the thread that has read an append also commits it. That saves waking a commit thread and being woken by
// it, but the event loop waits for the sync. So it is done only while appends come one at a time and the disk is quick.
// See docs/internals/append.md.

import { now, perProcess, setImmediate } from '../../base/platform.js'

/** The average time of a commit below which the disk counts as quick. */
const QUICK_MS = 1
/** The average is exponential, and covers about this many appends. */
const AVERAGED = 32
/** The average at the start and after an overlap, so that a series of quick lone appends has to come first. */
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
  /** When the lone append that is being committed arrived. */
  #beganAt: number | undefined
  /** Appends that arrive while this thread commits are never pending together, but they are read in one turn of its event loop. */
  #hasCommittedInTurn = false

  readonly #endTurn = (): void => {
    this.#hasCommittedInTurn = false
  }

  /**
   * Call this for every submission. Returns whether to commit it on this thread. `isAlone` says that it has one short append, and
   * that no other is pending. `needsOnlySync` is asked last, whether the thread would wait for nothing but the disk.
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
