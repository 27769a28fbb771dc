import type { Permission } from '../../base/permissions.js'
import type { Store } from '../../store.js'
import type { Exchange } from './exchange.js'

export interface Method {
  readonly needs: Permission | 'nothing'
  /** What it throws ends the call. */
  readonly run: (store: Store, request: Buffer, exchange: Exchange) => Promise<void>
}

/** The methods of one gRPC service. A method that has no row cannot be called. */
export interface MethodTable {
  /** The full name, with its package. */
  readonly service: string
  readonly methods: Readonly<Record<string, Method>>
}
