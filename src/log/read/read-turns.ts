// Reads that the JavaScript thread cannot answer at once run on Node's thread pool, whose queue is first come, first served. So the
// engine ends each step of a search after a few milliseconds, and this keeps one caller from filling that queue.
import { env } from '../../base/platform.js'

/** Resolves with a boolean if the read needs another step for its result. It says whether that has to be a cold one. */
export type ReadStep<T> = (isCold: boolean) => Promise<T | boolean>

const POOL_THREADS = Number(env.UV_THREADPOOL_SIZE) || 4
const ALL_BUT_ONE = Math.max(POOL_THREADS - 1, 1)

class Slots {
  #free: number
  /** A queue from which the first entry is taken in constant time. */
  readonly #waiting = new Set<() => void>()

  constructor(count: number) {
    this.#free = count
  }

  /** Returns a promise if the caller has to wait for its slot. */
  take(): Promise<void> | undefined {
    if (this.#free === 0) return new Promise((resolve) => this.#waiting.add(resolve))
    this.#free--
    return undefined
  }

  release(): void {
    const [next] = this.#waiting
    if (next === undefined) this.#free++
    else if (this.#waiting.delete(next)) next()
  }
}

/** The turns of one store, or of one token of a server. */
export class ReadTurns {
  readonly #steps: Slots
  /** Long searches run to their end a few at a time. If all took turns, all would end late, and hold their memory until then. */
  readonly #searches = new Slots(ALL_BUT_ONE)

  /** A trusted caller may keep the pool's queue from running empty. Any other always leaves a thread to the rest. */
  constructor(isTrusted: boolean) {
    this.#steps = new Slots(isTrusted ? 2 * POOL_THREADS : ALL_BUT_ONE)
  }

  /** Repeats a step until it has a result. */
  async run<T>(step: ReadStep<T>): Promise<T> {
    let isSearch = false
    try {
      for (;;) {
        const turn = this.#steps.take()
        if (turn !== undefined) await turn
        let result: T | boolean
        try {
          result = await step(false)
        } finally {
          this.#steps.release()
        }
        if (result === true) break
        if (result !== false) return result
        if (isSearch) continue
        isSearch = true
        await this.#searches.take()
      }
    } finally {
      if (isSearch) this.#searches.release()
    }
    // Cold steps have threads of their own, and must not keep local reads from their turns.
    for (;;) {
      const result = await step(true)
      if (typeof result !== 'boolean') return result
    }
  }
}

const ofCalls = new WeakMap<AbortSignal, ReadTurns>()

/** Lets all reads that have the signal of a server's call take the turns of its token. */
export function readInTurns(signal: AbortSignal, turns: ReadTurns): void {
  ofCalls.set(signal, turns)
}

export const turnsOf = (signal: AbortSignal | undefined): ReadTurns | undefined =>
  signal && ofCalls.get(signal)
