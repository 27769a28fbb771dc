// A connection that opens on demand, and is replaced when it goes silent. Timeouts measure silence instead of duration,
// so a large transfer over a slow network is not mistaken for a dead server.

import {
  clearInterval,
  clearTimeout,
  now,
  setInterval,
  setTimeout,
} from '../../core/loop/platform.js'
import { Liveness, silenceLimitOf, type Traffic, tickOf } from '../../remote/rpc/liveness.js'

/** For how long a late reply raises the silence limit. */
const SLOW_MS = 60_000

/** Controls one physical connection, from the attempt to connect until it is closed. */
export interface ConnectionControl {
  /** Aborted when the connection must be closed. */
  readonly signal: AbortSignal
  /** Closes the connection, and rejects its calls with `reason`. */
  end(reason: unknown): void
  /** Returns the bytes transferred so far. The driver sets this once it is connected. */
  traffic: () => Traffic
}

export interface ReconnectingOptions<C> {
  open(session: ConnectionControl): Promise<C>
  /** How long callers wait without progress. */
  timeoutMs(): number
  /** How long connecting may take. */
  connectMs(): number
  /** Called when the open connection has been silent for too long. */
  onSilence(reason: Error): void
  /** Called when connecting is slow. */
  onSlowConnect(): void
}

interface Call<C> {
  start(connection: C): void
  reject(reason: unknown): void
  readonly onProgress: (() => void) | undefined
}

const noAnswer = (ms: number) => new Error(`no answer within ${Math.round(ms / 100) / 10} seconds`)

export class ReconnectingConnection<C> {
  readonly #options: ReconnectingOptions<C>
  readonly #calls = new Set<Call<C>>()
  #open: { readonly session: ConnectionControl; readonly connection: C } | undefined
  /** The running attempts to connect, oldest first. */
  #attempts: ConnectionControl[] = []
  /**
   * Replaced connections, and when each went silent. They stay open for a while, because a late reply shows that the
   * server is slow and not dead.
   */
  readonly #retired = new Map<ConnectionControl, number>()
  #slow = { limitMs: 0, until: 0 }
  #timer: NodeJS.Timeout | undefined
  #silentMs = 0
  #isReceiving = false

  constructor(options: ReconnectingOptions<C>) {
    this.#options = options
  }

  get isBusy(): boolean {
    return this.#calls.size > 0
  }

  /** Whether the bytes of a reply are arriving. */
  get isReceiving(): boolean {
    return this.#isReceiving && this.isBusy
  }

  /** Runs `work` on the connection, and connects first if necessary. */
  run<T>(work: (connection: C) => Promise<T>, onProgress?: () => void): Promise<T> {
    return new Promise((resolve, reject) => {
      const start = (connection: C) => {
        const session = this.#open?.session as ConnectionControl
        work(connection).then(
          (result) => {
            this.#answered(session)
            this.#leave(call)
            resolve(result)
          },
          (error) => {
            this.#leave(call)
            reject(error)
          },
        )
      }
      const call = { start, reject, onProgress }
      this.#calls.add(call)
      if (this.#open === undefined) return this.connect()
      if (this.#calls.size === 1) this.#watch(this.#open.session)
      start(this.#open.connection)
    })
  }

  /** Starts connecting, unless a connection is already open or being opened. */
  connect(): void {
    if (this.#open !== undefined || this.#attempts.length > 0) return
    const tickMs = tickOf(this.#options.timeoutMs())
    let [totalMs, newestMs] = [0, 0]
    this.#timer = setInterval(() => {
      totalMs += tickMs
      newestMs += tickMs
      if (totalMs >= this.#options.connectMs()) return this.end(noAnswer(totalMs))
      if (totalMs === 2 * tickMs) this.#options.onSlowConnect()
      if (newestMs < this.#limitMs) return
      // The first attempt may be lost or only slow, so it continues. The new attempt replaces the second one.
      const replaced = this.#attempts[1]
      newestMs = 0
      this.#attempt()
      replaced?.end(noAnswer(this.#limitMs))
    }, tickMs)
    this.#attempt()
  }

  /** Rejects all calls, and closes all connections. */
  end(reason: unknown): void {
    for (const session of [...this.#detach(reason), ...this.#retired.keys()]) session.end(reason)
  }

  /** Retires the open connection and rejects its calls. The next call opens a new one. */
  replace(reason: unknown): void {
    if (this.#open === undefined) return
    const { session } = this.#open
    const isWaiting = this.#calls.size > 0
    this.#detach(reason)
    if (!isWaiting) {
      session.end(reason)
      return
    }
    for (const earlier of this.#retired.keys()) earlier.end(reason)
    this.#retired.set(session, now() - this.#silentMs)
    const leftMs = Math.max(this.#options.timeoutMs() - this.#silentMs, 1)
    const timer = setTimeout(() => session.end(reason), leftMs)
    session.signal.addEventListener('abort', () => clearTimeout(timer))
  }

  get #limitMs(): number {
    const usualMs = silenceLimitOf(this.#options.timeoutMs())
    return now() < this.#slow.until ? Math.max(usualMs, this.#slow.limitMs) : usualMs
  }

  #detach(reason: unknown): ConnectionControl[] {
    const sessions = this.#open ? [this.#open.session] : this.#attempts
    this.#open = undefined
    this.#attempts = []
    clearInterval(this.#timer)
    for (const call of this.#calls) call.reject(reason)
    this.#calls.clear()
    return sessions
  }

  #attempt(): void {
    const ending = new AbortController()
    const end = (reason: unknown) => {
      if (ending.signal.aborted) return
      const isInUse = session === (this.#open?.session ?? this.#attempts.at(-1))
      const others = isInUse ? this.#detach(reason) : []
      this.#attempts = this.#attempts.filter((other) => other !== session)
      this.#retired.delete(session)
      ending.abort(reason)
      for (const other of others) other.end(reason)
    }
    const session = { signal: ending.signal, end, traffic: () => ({ received: 0, sent: 0 }) }
    this.#attempts.push(session)
    this.#options.open(session).then((connection) => {
      if (ending.signal.aborted) return
      this.#open = { session, connection }
      for (const other of this.#attempts.splice(0))
        if (other !== session) other.end(new Error('another connection was faster'))
      clearInterval(this.#timer)
      if (this.#calls.size > 0) this.#watch(session)
      for (const call of [...this.#calls]) call.start(connection)
    }, end)
  }

  /** Measures the connection's silence for as long as calls are running. */
  #watch(session: ConnectionControl): void {
    const tickMs = tickOf(this.#options.timeoutMs())
    const [liveness, first] = [new Liveness(), session.traffic()]
    let before = first.received
    this.#silentMs = 0
    this.#isReceiving = false
    this.#timer = setInterval(() => {
      const { received, sent } = session.traffic()
      this.#isReceiving = received !== before
      before = received
      if (liveness.tick({ received: received - first.received, sent: sent - first.sent }, tickMs)) {
        this.#silentMs = 0
        for (const call of this.#calls) call.onProgress?.()
        return
      }
      this.#silentMs += tickMs
      if (this.#silentMs >= this.#limitMs) this.#options.onSilence(noAnswer(this.#silentMs))
    }, tickMs)
  }

  /** Records a reply. If it was late, the silence limit is raised for a while. */
  #answered(session: ConnectionControl): void {
    const since = this.#retired.get(session)
    const timeoutMs = this.#options.timeoutMs()
    const silentMs = since === undefined ? this.#silentMs : now() - since
    if (silentMs >= silenceLimitOf(timeoutMs))
      this.#slow = { limitMs: Math.min(1.5 * silentMs, timeoutMs), until: now() + SLOW_MS }
    if (since === undefined) this.#silentMs = 0
    else session.end(new Error('the connection was replaced'))
  }

  #leave(call: Call<C>): void {
    if (this.#calls.delete(call) && this.#calls.size === 0) clearInterval(this.#timer)
  }
}
