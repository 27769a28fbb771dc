// Limits concurrent file system calls. They run in Node's thread pool, whose four threads the whole process shares. A
// hanging network share must not occupy them all, or the store's reads would hang too.
import { unlessAborted } from '../../core/loop/abort.js'
import { perProcess } from '../../core/loop/platform.js'

const MAX_RUNNING = 2

const thread = perProcess(() => ({
  /** The running calls of all buckets in this thread. */
  calls: new Set<Promise<unknown>>(),
  isEnding: false,
  /** Never settles. It keeps its waiters from being garbage collected, which would close their files with a warning. */
  never: new Promise<never>(() => {}),
}))

/** Prepares this thread for termination. Resolves when the running calls have returned. Later calls never start. */
export async function endFileCalls(): Promise<void> {
  thread.isEnding = true
  await Promise.allSettled(thread.calls)
}

function start<T>(call: () => Promise<T>): Promise<T> {
  // The call hangs instead of rejecting, because the program would see a rejection as a problem of the bucket.
  if (thread.isEnding) return thread.never
  const running = call()
  thread.calls.add(running)
  return running.finally(() => thread.calls.delete(running))
}

export class FileCalls {
  #running = 0
  /** Each function passes a free slot to a waiting call. */
  readonly #waiting = new Set<() => void>()

  /**
   * Runs `call` when a slot is free. The signal only prevents it from starting: a running call keeps its slot until it
   * returns.
   */
  async run<T>(call: () => Promise<T>, signal?: AbortSignal): Promise<T> {
    signal?.throwIfAborted()
    if (this.#running < MAX_RUNNING) this.#running++
    else await this.#slot(signal)
    try {
      return await start(call)
    } finally {
      this.#release()
    }
  }

  async #slot(signal: AbortSignal | undefined): Promise<void> {
    const { promise: admitted, resolve: admit } = Promise.withResolvers<void>()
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
