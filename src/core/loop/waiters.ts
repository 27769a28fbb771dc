import { rejectTraced } from '../errors/rejection.js'
import { offAbort, onAbort } from './abort.js'

/** Callers that wait for a task. Each says what it wants, such as a position, and the task settles those that it can. */
export class Waiters<Want, Result = void> {
  readonly #all = new Set<{ want: Want; resolve(result: Result | PromiseLike<never>): void }>()

  get size(): number {
    return this.#all.size
  }

  get wants(): Want[] {
    return Array.from(this.#all, ({ want }) => want)
  }

  /** An abort removes the caller, and rejects with the signal's reason. */
  add(want: Want, signal?: AbortSignal): Promise<Result> {
    if (signal === undefined) return new Promise((resolve) => void this.#all.add({ want, resolve }))
    let leave = (): void => {}
    return new Promise<Result>((resolve, reject) => {
      signal.throwIfAborted()
      const one = { want, resolve }
      leave = () => {
        if (this.#all.delete(one)) reject(signal.reason)
      }
      this.#all.add(one)
      onAbort(signal, leave)
    }).finally(() => offAbort(signal, leave))
  }

  resolve(isMet: (want: Want) => boolean, result: Result): void {
    for (const one of this.#all) if (isMet(one.want) && this.#all.delete(one)) one.resolve(result)
  }

  /** Rejects the chosen callers, or all. Each gets an error of its own. */
  reject(errorOf: () => unknown, isChosen: (want: Want) => boolean = () => true): void {
    for (const one of this.#all)
      if (isChosen(one.want) && this.#all.delete(one)) rejectTraced(one.resolve, errorOf())
  }
}
