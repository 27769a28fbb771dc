// The context of a call in KurrentDB's protocol, including which streams a limited token may use.
import { Locks } from '../core/loop/locks.js'
import type { Restriction } from '../server/core/restriction.js'
import type { GrpcExchange } from '../server/grpc/exchange.js'
import type { ProtoMessage } from '../server/grpc/schema.js'
import type { Store } from '../store.js'
import { baseOf } from './names.js'
import { KurrentStreamState } from './stream-state.js'

export type StoreOf = (restriction: Restriction | undefined) => Store

/** What the calls of one server share. */
export class Server {
  /** One lock for each stream, held by writes that read its state first. */
  readonly locks = new Locks()
  readonly storeOf: StoreOf
  /** False for an anonymous server, which closes no stream to anybody. */
  readonly hasTokens: boolean

  constructor(storeOf: StoreOf, hasTokens: boolean) {
    this.storeOf = storeOf
    this.hasTokens = hasTokens
  }
}

export class KurrentCall {
  readonly server: Server
  readonly exchange: GrpcExchange
  /** The store as the caller sees it. Every event that is sent or written goes through it. */
  readonly store: Store
  /**
   * The unrestricted store. It is used only to find out which events are hidden, because a token that is limited to a scope
   * sees no metastreams.
   */
  readonly whole: Store

  constructor(server: Server, exchange: GrpcExchange) {
    this.server = server
    this.exchange = exchange
    this.store = server.storeOf(exchange.restriction)
    this.whole = server.storeOf(undefined)
  }

  /** Whether the caller's token covers all events of a stream. */
  owns(name: string): boolean {
    return this.exchange.restriction?.owns(baseOf(name)) ?? true
  }

  /**
   * Returns the state of a stream, or of the stream that a metastream describes. Another tenant's stream appears never to have
   * been written.
   */
  async stateOf(name: string): Promise<KurrentStreamState> {
    const stream = baseOf(name)
    const isKnown = this.owns(name) || (await this.store.exists(stream))
    return KurrentStreamState.of(isKnown ? this.whole : this.store, stream)
  }

  answer<T>(type: ProtoMessage<T>, response: NoInfer<T>): Promise<void> {
    return this.exchange.answer(type.frame(response).take())
  }
}
