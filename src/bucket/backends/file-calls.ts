// Limits the calls of the file system that run at once. They run in Node's thread pool, which the whole process shares and
// which has four threads. A network share that hangs must not take them all, or reads of the store would hang too.
import { unlessAborted } from '../../base/loop/abort.js'

const MAX_RUNNING = 2

export class FileCalls {
  #running = 0
  /** Each function passes a free slot to a waiting call. */
  readonly #waiting = new Set<() => void>()

  /** The signal only keeps the call from starting. One that has started keeps its slot until it returns. */
  async run<T>(call: () => Promise<T>, signal?: AbortSignal): Promise<T> {
    signal?.throwIfAborted()
    if (this.#running < MAX_RUNNING) this.#running++
    else await this.#slot(signal)
    try {
      return await call()
    } finally {
      this.#release()
    }
  }

  async #slot(signal: AbortSignal | undefined): Promise<void> {
    let admit = (): void => {}
    const admitted = new Promise<void>((resolve) => {
      admit = resolve
    })
    this.#waiting.add(admit)
    try {
      await unlessAborted(admitted, signal)
    } catch (reason) {
      if (!this.#waiting.delete(admit)) this.#release()
      throw reason
    }
  }

  #release(): void {
    const [next] = this.#waiting
    if (next === undefined) this.#running--
    else {
      this.#waiting.delete(next)
      next()
    }
  }
}
