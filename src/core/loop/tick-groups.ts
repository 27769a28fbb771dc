// Batches the calls that are made in one tick. As long as there is only one call per tick, each is sent without delay.
import { nextTick } from './platform.js'

export class TickGroups<T> {
  readonly #maxSize: number
  readonly #send: (group: T[]) => void
  readonly #group: T[] = []
  #calls = 0
  /**
   * Whether the last active tick had several calls. If so, the next probably will too, so its first call is batched as
   * well.
   */
  #isBusy = false

  /** `send` receives a group when it has `maxSize` calls, or when the tick ends. */
  constructor(maxSize: number, send: (group: T[]) => void) {
    this.#maxSize = maxSize
    this.#send = send
  }

  /** Counts a call, and returns whether the caller should send it alone. If not, the caller passes it to `add()`. */
  goesAlone(): boolean {
    if (this.#calls++ > 0) return false
    nextTick(this.#flush)
    return !this.#isBusy
  }

  add(call: T): void {
    if (this.#group.push(call) === this.#maxSize) this.#send(this.#group.splice(0))
  }

  readonly #flush = (): void => {
    this.#isBusy = this.#calls > 1
    this.#calls = 0
    if (this.#group.length > 0) this.#send(this.#group.splice(0))
  }
}
