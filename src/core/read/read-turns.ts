// Shares Node's thread pool fairly among reads. Reads that cannot be answered inline run on the pool, whose queue is
// first come, first served. The engine ends each step of a search after a few milliseconds, and this file keeps any one
// caller from filling the queue with steps.
import { env } from '../loop/platform.js'

/**
 * One step of a read. It resolves with the result, or with a boolean if another step is needed: true if the next step
 * is cold, which means that it waits for the bucket.
 */
export type ReadStep<T> = (isCold: boolean) => Promise<T | boolean>

const POOL_THREADS = Number(env.UV_THREADPOOL_SIZE) || 4
const ALL_BUT_ONE = Math.max(POOL_THREADS - 1, 1)

/** A counting semaphore, which serves its waiters in order. */
class Slots {
  #free: number
  /** A Set serves as a queue whose first entry can be removed in constant time. */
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

/** Limits the pool usage of one store, or of one token in a server. */
export class ReadTurns {
  readonly #steps: Slots
  /**
   * Only a few long searches run at a time. If all were interleaved, all would finish late and hold their memory until
   * then.
   */
  readonly #searches = new Slots(ALL_BUT_ONE)

  /** A trusted caller may queue enough steps to keep the pool busy. Any other caller must leave one thread free. */
  constructor(isTrusted: boolean) {
    this.#steps = new Slots(isTrusted ? 2 * POOL_THREADS : ALL_BUT_ONE)
  }

  /** Runs pool work that consists of a single step. */
  async once<T>(work: () => Promise<T>): Promise<T> {
    return (await this.run(async () => ({ result: await work() }))).result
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
    // Cold steps run on separate threads, so they take no slot away from local reads.
    for (;;) {
      const result = await step(true)
      if (typeof result !== 'boolean') return result
    }
  }
}

const turnsBySignal = new WeakMap<AbortSignal, ReadTurns>()

/** Makes all reads that use the signal of a server call count against the limits of that call's token. */
export function readInTurns(signal: AbortSignal, turns: ReadTurns | undefined): void {
  if (turns !== undefined) turnsBySignal.set(signal, turns)
}

export const turnsOf = (signal: AbortSignal | undefined): ReadTurns | undefined =>
  signal && turnsBySignal.get(signal)
