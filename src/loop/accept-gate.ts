// Lets new connections in while old ones keep a server busy. Node.js accepts one connection in each turn of the event loop,
// and a turn takes as long as the work of all busy connections. So that work waits while connections are being accepted.
import { now, setImmediate } from '../platform.js'

/** The longest time for which a flood of new connections holds up the old ones. */
const MAX_CLOSED_MS = 20

export class AcceptGate {
  /** Is set while the gate is closed. */
  #waiting: (() => void)[] | undefined
  #closedAt = 0
  #hasAccepted = false

  get isClosed(): boolean {
    return this.#waiting !== undefined
  }

  /** Closes the gate until a turn passes without a new connection. */
  accepted(): void {
    this.#hasAccepted = true
    if (this.#waiting !== undefined) return
    this.#waiting = []
    this.#closedAt = now()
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
    const staysClosed = this.#hasAccepted && now() - this.#closedAt < MAX_CLOSED_MS
    this.#hasAccepted = false
    if (staysClosed) {
      setImmediate(this.#endTurn)
      return
    }
    const waiting = this.#waiting ?? []
    this.#waiting = undefined
    for (const work of waiting) work()
  }
}
