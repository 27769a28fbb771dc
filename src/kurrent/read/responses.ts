// Sends the responses of a read or subscription at the pace of its caller.

import { type IsTaken, sendWithBackpressure } from '../../server/core/backpressure.js'
import type { GrpcExchange } from '../../server/grpc/exchange.js'
import { PIECE_BYTES } from '../../server/grpc/limits.js'
import { ProtoWriter } from '../../server/grpc/protobuf.js'
import { EVENT_BYTES, ResolvedEvent } from '../messages/shared.js'
import { ReadResponse } from '../messages/streams.js'

export class Responses {
  readonly #exchange: GrpcExchange
  readonly #writer = new ProtoWriter()
  #isTaken: IsTaken | undefined

  constructor(exchange: GrpcExchange) {
    this.#exchange = exchange
  }

  /**
   * `produce` returns when `flush()` resolves with false, and is called again once the caller reads. So a caller that stalls holds
   * one write, and none of the store's batches.
   */
  run(produce: () => Promise<void>): Promise<void> {
    const exchange = this.#exchange
    return sendWithBackpressure({
      stalledMs: exchange.shared.limits.stalledMs,
      send: (isTaken) => {
        this.#isTaken = isTaken
        exchange.hold(0)
        return produce()
      },
      isOver: () => exchange.isOver,
    })
  }

  put(response: ReadResponse): void {
    ReadResponse.frame(response, this.#writer)
  }

  /** Does the same as `put({ event })`, faster. */
  putEvent(event: ResolvedEvent): void {
    const start = this.#writer.beginMessage()
    ResolvedEvent.write(this.#writer, 1, event)
    this.#writer.endMessage(start)
  }

  /** Reserves buffer space for a number of events, so that the buffer need not grow step by step. */
  reserve(events: number): void {
    this.#writer.reserve(Math.min(events * EVENT_BYTES, PIECE_BYTES))
  }

  get isFull(): boolean {
    return this.#writer.length >= PIECE_BYTES * 0.75
  }

  /** Sends the buffered responses. Resolves with false if the caller has stalled or the call is over. */
  async flush(): Promise<boolean> {
    const exchange = this.#exchange
    const { length } = this.#writer
    if (length === 0 || (await this.#isTaken?.(exchange.send(this.#writer.take()))))
      return !exchange.isOver
    exchange.hold(length)
    return false
  }

  /** Sends the rest, and ends the call with OK. */
  end(): Promise<void> {
    return this.#exchange.answer(this.#writer.take())
  }
}
