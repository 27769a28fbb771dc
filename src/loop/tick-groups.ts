// Gathers the calls of one tick into groups. The first call of a tick is in none, so a lone call is as fast as without groups.
import { nextTick } from '../platform.js'

export class TickGroups<T> {
  readonly #most: number
  readonly #send: (group: T[]) => void
  /** Undefined until the first call of a tick. */
  #group: T[] | undefined

  /** `send` gets a group when it has `most` calls, or when the tick ends. */
  constructor(most: number, send: (group: T[]) => void) {
    this.#most = most
    this.#send = send
  }

  /** Notes a call, and returns whether it is the first of its tick. Only the others may be added. */
  isFirst(): boolean {
    if (this.#group !== undefined) return false
    this.#group = []
    nextTick(this.#flush)
    return true
  }

  add(call: T): void {
    if (this.#group?.push(call) === this.#most) this.#send(this.#group.splice(0))
  }

  readonly #flush = (): void => {
    const group = this.#group
    this.#group = undefined
    if (group?.length) this.#send(group)
  }
}
