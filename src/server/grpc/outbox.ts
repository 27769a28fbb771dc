// Queues the responses of a call that several tasks write to.
import type { GrpcExchange } from './exchange.js'
import { ProtoWriter } from './protobuf.js'
import type { ProtoMessage } from './schema.js'

/**
 * Messages that are queued during a write are sent together. The queue has no limit of its own, so its owner must watch
 * `bytes`.
 */
export class Outbox<T> {
  readonly #exchange: GrpcExchange
  readonly #type: ProtoMessage<T>
  readonly #onSent: () => void
  readonly #writer = new ProtoWriter()
  #sending = 0
  /** Resolves when the connection has taken everything, or the call is over. */
  drained: Promise<void> = Promise.resolve()

  /** `onSent` is called whenever `bytes` has fallen. */
  constructor(exchange: GrpcExchange, type: ProtoMessage<T>, onSent: () => void) {
    this.#exchange = exchange
    this.#type = type
    this.#onSent = onSent
  }

  /** The bytes that the connection has not accepted yet. */
  get bytes(): number {
    return this.#sending + this.#writer.length
  }

  put(message: T): void {
    const isIdle = this.bytes === 0
    this.#type.frame(message, this.#writer)
    if (isIdle) this.drained = this.#send().catch((error: unknown) => this.#exchange.fail(error))
  }

  async #send(): Promise<void> {
    // Lets the messages of the same tick join the first.
    await undefined
    while (this.#writer.length > 0) {
      this.#sending = this.#writer.length
      await this.#exchange.send(this.#writer.take())
      this.#sending = 0
      this.#onSent()
    }
  }
}
