import type { Permission } from '../../core/permissions.js'
import type { Store } from '../../store.js'
import type { GrpcExchange } from './exchange.js'

interface Rules {
  readonly needs: Permission | 'nothing'
  /** Whether the token is checked although none is needed, because authenticated callers get a fuller response. */
  readonly checksToken?: boolean
  /** The largest request message, if it differs from the service's limit. */
  readonly requestBytes?: number
}

interface WithOneRequest extends Rules {
  /** Whether callers may hold the request back until its headers are acknowledged: see `Exchange.prompt()`. */
  readonly promptsCaller?: boolean
  /** An error that it throws ends the call with the matching status. */
  readonly run: (store: Store, request: Buffer, exchange: GrpcExchange) => Promise<void>
}

export type Requests = AsyncGenerator<Buffer, void>

interface WithManyRequests extends Rules {
  readonly runStreamed: (store: Store, requests: Requests, exchange: GrpcExchange) => Promise<void>
}

export type GrpcMethod = WithOneRequest | WithManyRequests

/** The methods of one gRPC service. A method that is not listed cannot be called. */
export interface MethodTable {
  /** The full name, with its package. */
  readonly service: string
  readonly methods: Readonly<Record<string, GrpcMethod>>
  /** Advice for callers of a method that is not listed. */
  readonly instead?: string
  /** Turns an error into the one that the service's clients expect. */
  readonly errorOf?: (error: unknown) => unknown
}
