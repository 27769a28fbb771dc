// A connection that is made when it is needed, and given up when its server is silent.
import { clearInterval, setInterval } from '../platform.js'

/** Silence is counted in ticks, so that a process which was busy itself does not blame the server. */
const TICK_MS = 500
export const SILENCE_MS = 4000

/** The life of one connection. */
export interface Session {
  /** Is aborted when the connection has to end. */
  readonly signal: AbortSignal
  /** Ends the connection. Its calls reject with the reason. */
  end(reason: unknown): void
  /** Gives a number that changes while the server sends something. */
  received: () => number
}

interface Current<C> {
  readonly session: Session
  readonly opened: Promise<C>
  /** Rejects each call that has not ended. */
  readonly calls: Set<(reason: unknown) => void>
  timer?: NodeJS.Timeout
}

export class Line<C> {
  readonly #open: (session: Session) => Promise<C>
  readonly #onSilence: (reason: Error) => void
  #current: Current<C> | undefined
  #silentMs = 0

  constructor(open: (session: Session) => Promise<C>, onSilence: (reason: Error) => void) {
    this.#open = open
    this.#onSilence = onSilence
  }

  run<T>(work: (connection: C) => Promise<T>): Promise<T> {
    this.#current ??= this.#begin()
    const current = this.#current
    return new Promise((resolve, reject) => {
      if (current.calls.size === 0) current.timer = this.#listen(current.session)
      current.calls.add(reject)
      const leave = () => {
        current.calls.delete(reject)
        if (current.calls.size === 0) clearInterval(current.timer)
      }
      current.opened.then(work).then(
        (result) => {
          this.#silentMs = 0
          leave()
          resolve(result)
        },
        (error) => {
          leave()
          reject(error)
        },
      )
    })
  }

  end(reason: unknown): void {
    this.#current?.session.end(reason)
  }

  #begin(): Current<C> {
    const ending = new AbortController()
    const end = (reason: unknown) => {
      if (ending.signal.aborted) return
      this.#current = undefined
      clearInterval(current.timer)
      for (const reject of current.calls) reject(reason)
      ending.abort(reason)
    }
    const session = { signal: ending.signal, end, received: () => 0 }
    const current: Current<C> = { session, opened: this.#open(session), calls: new Set() }
    current.opened.catch(end)
    return current
  }

  #listen(session: Session): NodeJS.Timeout {
    let received = session.received()
    this.#silentMs = 0
    return setInterval(() => {
      this.#silentMs = session.received() === received ? this.#silentMs + TICK_MS : 0
      received = session.received()
      if (this.#silentMs < SILENCE_MS) return
      this.#onSilence(new Error(`no answer within ${SILENCE_MS / 1000} seconds`))
    }, TICK_MS)
  }
}
