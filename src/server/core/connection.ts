// Tracks the calls on one connection, and closes the connection when it has been idle for too long.
import type { ServerHttp2Session } from 'node:http2'
import type { Socket } from 'node:net'
import { clearTimeout, setTimeout } from '../../core/loop/platform.js'
import type { Limits } from './limits.js'
import { HttpError, refuseSocket } from './problem-details.js'

/** How long a closing connection has to flush its last bytes. */
const CLOSING_MS = 2000

export class ServerConnection {
  /** Whether it exceeded the connection limit, and is only kept open so that the client gets an error message. */
  readonly isSurplus: boolean
  /** The caller's IP address. */
  readonly address: string | undefined
  /** One of these is set once the protocol is known. */
  http1: Socket | undefined
  http2: ServerHttp2Session | undefined
  readonly #raw: Socket
  readonly #limits: Limits
  readonly #calls = new Set<() => void>()
  #timer: NodeJS.Timeout | undefined
  #readWhenIdle = 0
  #isLeaving = false
  #begunCalls = 0

  constructor(raw: Socket, limits: Limits, isSurplus: boolean) {
    this.#raw = raw
    this.address = raw.remoteAddress
    this.#limits = limits
    this.isSurplus = isSurplus
    this.#wait(limits.firstRequestMs)
    raw.once('close', () => {
      clearTimeout(this.#timer)
      // Node.js emits no 'close' for pipelined requests that are still waiting behind another one.
      for (const end of this.#calls) end()
    })
  }

  get isBusy(): boolean {
    return this.#calls.size > 0
  }

  get bytesRead(): number {
    return this.#raw.bytesRead
  }

  /** Whether the connection carried an earlier call than the newest one. */
  get isReused(): boolean {
    return this.#begunCalls > 1
  }

  /** Registers a call, and returns a function that ends it. `onEnd` runs once, at the latest when the connection closes. */
  begin(onEnd: () => void): () => void {
    const end = (): void => {
      if (!this.#calls.delete(end)) return
      onEnd()
      if (this.isBusy || this.#raw.destroyed) return
      if (this.#isLeaving) this.#closeGracefully()
      else this.#wait(this.#limits.idleMs)
    }
    clearTimeout(this.#timer)
    this.#calls.add(end)
    this.#begunCalls++
    return end
  }

  /** Closes the connection gracefully, once its calls have ended. */
  leave(): void {
    if (this.#isLeaving) return
    this.#isLeaving = true
    this.http2?.close()
    if (!this.isBusy) this.#closeGracefully()
  }

  cut(): void {
    // Reset the connection, because after an orderly close some clients mistake a partial response for a complete one.
    if (this.isBusy && (this.http1 ?? this.#raw).writable) this.#raw.resetAndDestroy()
    this.http2?.destroy()
    this.http1?.destroy()
    this.#raw.destroy()
  }

  #closeGracefully(): void {
    clearTimeout(this.#timer)
    this.#timer = setTimeout(() => this.cut(), CLOSING_MS).unref()
    if (this.http1 !== undefined) this.http1.destroySoon()
    else if (this.http2 === undefined) this.cut()
  }

  #wait(ms: number): void {
    this.#readWhenIdle = this.http1?.bytesRead ?? 0
    this.#timer = setTimeout(() => {
      const { http1 } = this
      if (http1 !== undefined && http1.bytesRead > this.#readWhenIdle) {
        const detail = 'The request headers arrived too slowly: send it again.'
        refuseSocket(http1, new HttpError(408, 'ERR_TIMEOUT', detail))
      }
      this.leave()
    }, ms)
  }
}
