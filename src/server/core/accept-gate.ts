// Keeps a busy server from starving new connections. Node.js accepts only one connection per turn of the event loop,
// and a turn lasts as long as the work of all busy connections. The gate therefore delays that work while connections
// are being accepted.
import { setImmediate } from '../../core/loop/platform.js'

/** During a flood of new connections, existing ones are served after this many accepts. */
const MAX_ACCEPTS = 64

export class AcceptGate {
  /** The delayed work. Defined only while the gate is closed. */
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

  /** Runs the work immediately if the gate is open, and otherwise queues it until the gate opens. */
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
