// Helpers for AbortSignals. All callbacks for a signal share one listener, because Node.js warns about a leak when a
// signal has more than ten.
type Callback = () => void

class AbortCallbacks {
  readonly #signal: AbortSignal
  readonly #callbacks = new Set<Callback>()

  readonly #onAbort = (): void => {
    const callbacks = [...this.#callbacks]
    // Node.js retains a signal from `AbortSignal.any()`, and everything its reason refers to, while it has a listener.
    for (const callback of callbacks) this.delete(callback)
    for (const callback of callbacks) callback()
  }

  constructor(signal: AbortSignal) {
    this.#signal = signal
  }

  add(callback: Callback): void {
    if (this.#callbacks.size === 0) this.#signal.addEventListener('abort', this.#onAbort)
    this.#callbacks.add(callback)
  }

  delete(callback: Callback): void {
    if (!this.#callbacks.delete(callback) || this.#callbacks.size > 0) return
    this.#signal.removeEventListener('abort', this.#onAbort)
  }
}

const bySignal = new WeakMap<AbortSignal, AbortCallbacks>()

/** Registers a callback for the signal's abort, until `offAbort()` removes it. The callback must not throw. */
export function onAbort(signal: AbortSignal | undefined, callback: Callback): void {
  if (signal === undefined) return
  let callbacks = bySignal.get(signal)
  if (callbacks === undefined) {
    callbacks = new AbortCallbacks(signal)
    bySignal.set(signal, callbacks)
  }
  callbacks.add(callback)
}

export function offAbort(signal: AbortSignal | undefined, callback: Callback): void {
  if (signal !== undefined) bySignal.get(signal)?.delete(callback)
}

/** Settles like `promise`, but rejects with the signal's reason if the signal is aborted first. */
export function unlessAborted<T>(
  promise: T | Promise<T>,
  signal: AbortSignal | undefined,
): T | Promise<T> {
  if (signal === undefined) return promise
  return new Promise<T>((resolve, reject) => {
    const stop = (): void => reject(signal.reason)
    if (signal.aborted) stop()
    else onAbort(signal, stop)
    const done = (): void => offAbort(signal, stop)
    Promise.resolve(promise).then(resolve, reject).then(done)
  })
}

/** Resolves when one of the signals is aborted, and then leaves nothing on the others. */
export function aborted(...signals: (AbortSignal | undefined)[]): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      for (const signal of signals) offAbort(signal, end)
      resolve()
    }
    if (signals.some((signal) => signal?.aborted)) resolve()
    else for (const signal of signals) onAbort(signal, end)
  })
}

/**
 * Runs work with a signal that follows two others. Unlike `AbortSignal.any()`, this leaves nothing on a lasting one,
 * and does not let Node.js collect a timeout before it fires.
 */
export async function withEither<T>(
  one: AbortSignal,
  other: AbortSignal | undefined,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  if (other === undefined || one.aborted) return await work(one)
  other.throwIfAborted()
  const either = new AbortController()
  const abort = (): void => either.abort((one.aborted ? one : other).reason)
  for (const signal of [one, other]) onAbort(signal, abort)
  try {
    return await work(either.signal)
  } finally {
    for (const signal of [one, other]) offAbort(signal, abort)
  }
}
