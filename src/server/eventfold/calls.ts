// Every call, with the right that it needs. A call that has no row here cannot be reached.
import type { Store } from '../../store.js'
import type { Right } from '../../base/permissions.js'
import { append } from './append.js'
import type { Exchange } from '../grpc/exchange.js'
import { check, watch } from '../grpc/health.js'
import { listStreams, readAll, readStream } from './reads.js'
import { subscribeAll, subscribeStream } from './subscriptions.js'

export interface Call {
  readonly needs: Right | 'nothing'
  /** What it throws ends the call. */
  readonly run: (store: Store, request: Buffer, exchange: Exchange) => Promise<void>
}

export const CALLS: ReadonlyMap<string, Call> = new Map<string, Call>([
  ['/eventfold.EventStore/Append', { needs: 'append', run: append }],
  ['/eventfold.EventStore/ReadStream', { needs: 'read', run: readStream }],
  ['/eventfold.EventStore/ReadAll', { needs: 'read', run: readAll }],
  ['/eventfold.EventStore/SubscribeAll', { needs: 'read', run: subscribeAll }],
  ['/eventfold.EventStore/SubscribeStream', { needs: 'read', run: subscribeStream }],
  ['/eventfold.EventStore/ListStreams', { needs: 'read', run: listStreams }],
  ['/grpc.health.v1.Health/Check', { needs: 'nothing', run: check }],
  ['/grpc.health.v1.Health/Watch', { needs: 'nothing', run: watch }],
])
