// Serves EventfoldDB's gRPC protocol, so that programs written for it can use a Tetralog store. Its streams are the entities
// whose names are UUIDs. docs/reference/eventfold.md says what callers see.
import type { MethodTable } from '../grpc/methods.js'
import { append } from './append.js'
import { listStreams, readAll, readStream } from './reads.js'
import { subscribeAll, subscribeStream } from './subscriptions.js'

export const EVENTFOLD: MethodTable = {
  service: 'eventfold.EventStore',
  methods: {
    Append: { needs: 'append', run: append },
    ReadStream: { needs: 'read', run: readStream },
    ReadAll: { needs: 'read', run: readAll },
    SubscribeAll: { needs: 'read', run: subscribeAll },
    SubscribeStream: { needs: 'read', run: subscribeStream },
    ListStreams: { needs: 'read', run: listStreams },
  },
}
