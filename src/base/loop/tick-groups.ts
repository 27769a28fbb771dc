// Gathers the calls of one tick into groups. While calls come one at a time, each is sent at once, as without groups.
import { nextTick } from '../platform.js'

export class TickGroups<T> {
  readonly #most: number
  readonly #send: (group: T[]) => void
  readonly #group: T[] = []
  #calls = 0
  /** Whether the last tick with calls had several. Then the next one probably has too, and its first call saves a message. */
  #isBusy = false

  /** `send` gets a group when it has `most` calls, or when the tick ends. */
  constructor(most: number, send: (group: T[]) => void) {
    this.#most = most
    this.#send = send
  }

  /** Counts a call, and returns whether it is to be sent alone. Only the others may be added. */
  goesAlone(): boolean {
    if (this.#calls++ > 0) return false
    nextTick(this.#flush)
    return !this.#isBusy
  }

  add(call: T): void {
    if (this.#group.push(call) === this.#most) this.#send(this.#group.splice(0))
  }

  readonly #flush = (): void => {
    this.#isBusy = this.#calls > 1
    this.#calls = 0
    if (this.#group.length > 0) this.#send(this.#group.splice(0))
  }
}
