// What a call works with, and what a limited token may do.
import { Locks } from '../../base/loop/locks.js'
import { warn } from '../../base/warnings.js'
import { admits } from '../../log/read/patterns.js'
import type { Store } from '../../store.js'
import type { Pattern } from '../../types/index.js'
import type { Restriction } from '../core/claim.js'
import type { Exchange } from '../grpc/exchange.js'
import type { Message } from '../grpc/schema.js'
import { baseOf, metastreamOf } from './names.js'
import { StreamState } from './stream-state.js'

export type StoreOf = (restriction: Restriction | undefined) => Store

/** What the calls of one server share. */
export class Server {
  /** By stream, for writes that read its state first. */
  readonly locks = new Locks()
  readonly #storeOf: StoreOf
  readonly #widened = new WeakMap<Restriction, Restriction>()
  #shouldWarnOfAcl: boolean

  constructor(storeOf: StoreOf, hasTokens: boolean) {
    this.#storeOf = storeOf
    this.#shouldWarnOfAcl = hasTokens
  }

  /** A token that has a stream has its metastream too. */
  storeOf(restriction: Restriction | undefined): Store {
    if (restriction?.entity === undefined) return this.#storeOf(restriction)
    let widened = this.#widened.get(restriction)
    if (widened === undefined) {
      widened = {
        ...restriction,
        entity: [...restriction.entity, ...restriction.entity.map(forMetastreams)],
      }
      this.#widened.set(restriction, widened)
    }
    return this.#storeOf(widened)
  }

  warnOfAcl(): void {
    if (!this.#shouldWarnOfAcl) return
    this.#shouldWarnOfAcl = false
    warn(
      'TETRALOG_ACL_IGNORED',
      "A KurrentDB client has set a stream's $acl, which is stored but not enforced: use limited tokens.",
    )
  }
}

function forMetastreams(pattern: Pattern): Pattern {
  if (typeof pattern === 'string') return metastreamOf(pattern)
  if ('exact' in pattern) return { exact: metastreamOf(pattern.exact) }
  if ('prefix' in pattern) return { prefix: metastreamOf(pattern.prefix) }
  return { glob: metastreamOf(pattern.glob) }
}

export class Call {
  readonly server: Server
  readonly exchange: Exchange
  /** The store as the caller sees it. Every event that is sent or written goes through it. */
  readonly store: Store
  /** Only for finding out what is hidden, because a token that is limited to a scope sees no metastreams. */
  readonly whole: Store

  constructor(server: Server, exchange: Exchange) {
    this.server = server
    this.exchange = exchange
    this.store = server.storeOf(exchange.restriction)
    this.whole = server.storeOf(undefined)
  }

  /** Whether the caller has all events of a stream. */
  owns(name: string): boolean {
    const { restriction } = this.exchange
    if (restriction === undefined) return true
    return restriction.scope === undefined && admits(restriction, 'entity', baseOf(name))
  }

  /** Returns the state of a stream, or of the one that a metastream is about. That of another tenant was never written. */
  async stateOf(name: string): Promise<StreamState> {
    const stream = baseOf(name)
    const isKnown = this.owns(name) || (await this.store.exists(stream))
    return StreamState.of(isKnown ? this.whole : this.store, stream)
  }

  answer<T>(type: Message<T>, response: NoInfer<T>): Promise<void> {
    return this.exchange.answer(type.frame(response).take())
  }
}
