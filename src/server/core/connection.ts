// One connection, and the time that it may stay without a call.
import type { ServerHttp2Session } from 'node:http2'
import type { Socket } from 'node:net'
import { clearTimeout, setTimeout } from '../../base/platform.js'
import type { Limits } from './limits.js'
import { HttpError, refuseSocket } from './problem.js'

/** Time for the last bytes of a connection to leave. */
const PARTING_MS = 2000

export class Connection {
  /** Whether it came when there were too many, and is only held to be notified of that. */
  readonly isSurplus: boolean
  /** The caller's IP address. */
  readonly address: string | undefined
  /** What speaks on it, once that is known. */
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
      // Node.js does not notify requests that wait behind another one.
      for (const end of this.#calls) end()
    })
  }

  get isBusy(): boolean {
    return this.#calls.size > 0
  }

  get bytesRead(): number {
    return this.#raw.bytesRead
  }

  /** Whether it has had a call before the newest one. */
  get isReused(): boolean {
    return this.#begunCalls > 1
  }

  /** Counts a call. Returns the function that ends it. `onEnd` is called once, at the latest when the connection closes. */
  begin(onEnd: () => void): () => void {
    const end = (): void => {
      if (!this.#calls.delete(end)) return
      onEnd()
      if (this.isBusy || this.#raw.destroyed) return
      if (this.#isLeaving) this.#part()
      else this.#wait(this.#limits.idleMs)
    }
    clearTimeout(this.#timer)
    this.#calls.add(end)
    this.#begunCalls++
    return end
  }

  /** Closes it when its calls have ended. */
  leave(): void {
    if (this.#isLeaving) return
    this.#isLeaving = true
    this.http2?.close()
    if (!this.isBusy) this.#part()
  }

  cut(): void {
    // After an orderly end, some clients take half a response for a whole one.
    if (this.isBusy && (this.http1 ?? this.#raw).writable) this.#raw.resetAndDestroy()
    this.http2?.destroy()
    this.http1?.destroy()
    this.#raw.destroy()
  }

  #part(): void {
    clearTimeout(this.#timer)
    this.#timer = setTimeout(() => this.cut(), PARTING_MS).unref()
    if (this.http1 !== undefined) this.http1.destroySoon()
    else if (this.http2 === undefined) this.cut()
  }

  #wait(ms: number): void {
    this.#readWhenIdle = this.http1?.bytesRead ?? 0
    this.#timer = setTimeout(() => {
      const { http1 } = this
      if (http1 !== undefined && http1.bytesRead > this.#readWhenIdle) {
        const detail = 'The headers of the request came too slowly: send it again.'
        refuseSocket(http1, new HttpError(408, 'ERR_TIMEOUT', detail))
      }
      this.leave()
    }, ms)
  }
}
