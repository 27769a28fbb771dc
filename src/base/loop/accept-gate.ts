// Lets new connections in while old ones keep a server busy. Node.js accepts one connection in each turn of the event loop,
// and a turn takes as long as the work of all busy connections. So that work waits while connections are being accepted.
import { setImmediate } from '../platform.js'

/** In a flood of new connections, the old ones go on after so many. */
const MAX_ACCEPTS = 64

export class AcceptGate {
  /** Is set while the gate is closed. */
  #waiting: (() => void)[] | undefined
  #accepts = 0
  #hasAccepted = false

  get isClosed(): boolean {
    return this.#waiting !== undefined
  }

  /** Closes the gate until a turn passes without a new connection. */
  accepted(): void {
    this.#hasAccepted = true
    this.#accepts++
    if (this.#waiting !== undefined) return
    this.#waiting = []
    setImmediate(this.#endTurn)
  }

  /** Runs work now, or in the order of the calls when the gate opens. */
  run(work: () => void): void {
    if (this.#waiting === undefined) work()
    else this.#waiting.push(work)
  }

  opened(): Promise<void> {
    return new Promise((resolve) => this.run(resolve))
  }

  readonly #endTurn = (): void => {
    const staysClosed = this.#hasAccepted && this.#accepts < MAX_ACCEPTS
    this.#hasAccepted = false
    if (staysClosed) {
      setImmediate(this.#endTurn)
      return
    }
    const waiting = this.#waiting ?? []
    this.#waiting = undefined
    this.#accepts = 0
    for (const work of waiting) work()
  }
}
