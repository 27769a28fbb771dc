// Turns of the callers that decide on the same thing. If they all decided at once, all but one would have to do it again.

import { aborted, unlessAborted } from '../loop/abort.js'
import { systemTime } from '../loop/time.js'
import type { Call, Writer } from '../writer/writer.js'
import { TURN } from './calls.js'

/** The longest time for which others wait for a caller. It goes on beside the next one then. */
const TURN_MS = 1000

export class Turns {
  /** The end of the last turn, by what is decided on. */
  readonly #ends = new Map<string, Promise<void>>()

  /** Tells a caller in another process when it is its turn, which lasts until it answers. */
  async hold(key: string, call: Call<'go', void>): Promise<void> {
    const end = await this.begin(key, call.signal)
    await Promise.race([aborted(call.signal), call.ask?.('go')]).finally(end)
  }

  /** Waits for a turn, and gives the function that ends it. Rejects on an abort. */
  async begin(key: string, signal: AbortSignal | undefined): Promise<() => void> {
    const before = this.#ends.get(key)
    let resolve!: () => void
    const end = new Promise<void>((done) => {
      resolve = done
    })
    this.#ends.set(key, end)
    const finish = (): void => {
      resolve()
      if (this.#ends.get(key) === end) this.#ends.delete(key)
    }
    try {
      await unlessAborted(before, signal)
    } catch (error) {
      // The next one still has to wait for the one before.
      before?.then(finish)
      throw error
    }
    // The machine's time, because a caller that waits for its own turn would stop a test whose time stands still.
    const timer = systemTime.after(TURN_MS, finish)
    return () => {
      timer.cancel()
      finish()
    }
  }
}

/** Waits for a turn among the processes of a store, and gives the function that ends it. */
export function turnAmongAll(
  writer: Writer,
  key: string,
  signal: AbortSignal | undefined,
): Promise<() => void> {
  return new Promise((resolve, reject) => {
    let hasBegun = false
    // A call that is repeated after its turn has begun is answered at once.
    const ask = (): Promise<void> | undefined => {
      if (hasBegun) return undefined
      hasBegun = true
      return new Promise((end) => resolve(end))
    }
    writer.call(TURN, key, { signal, ask }).then(() => reject(signal?.reason), reject)
  })
}
