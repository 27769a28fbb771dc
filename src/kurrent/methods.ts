// Serves KurrentDB's gRPC protocol, so that programs written for its clients can use a Tetralog store. KurrentDB has concepts
// that the store lacks, such as stream metadata, soft deletes and link events. This folder builds them on the store's API.
//
// docs/reference/kurrentdb.md says what callers see, and docs/internals/kurrent.md how it maps to the store.
import type { GrpcMethod, MethodTable, Requests } from '../server/grpc/methods.js'
import { Empty, message, string } from '../server/grpc/schema.js'
import { GrpcError } from '../server/grpc/status.js'
import { KurrentCall, Server, type StoreOf } from './call.js'
import { gossip, supportedMethods } from './discovery.js'
import { accessDenied, kurrentErrorOf } from './errors.js'
import { Groups } from './groups/groups.js'
import { getInfo, list } from './groups/info.js'
import { parkedOf, readParked, refuseFollowingParked, replayParked } from './groups/parked.js'
import { ReadRequest } from './messages/streams.js'
import { read } from './read/read.js'
import { requestOf } from './read/request.js'
import { subscribe } from './read/subscribe.js'
import { append } from './write/append.js'
import { batchAppend } from './write/batch-append.js'
import { MAX_APPEND_BYTES } from './write/collected.js'
import { softDelete, tombstone } from './write/delete.js'
import { appendRecords, appendSession } from './write/multi-append.js'

/** The size limit for requests that carry no events. */
const REQUEST_BYTES = 256 * 1024
const ACK_BYTES = 4 * 1024 * 1024

const PROJECTIONS = 'event_store.client.projections.Projections'
const INSTEAD_OF_PROJECTIONS =
  "Tetralog runs no projections in the server. $ce-, $et- and $streams are always there; for others, use a subscription, or Tetralog's consumers and projections"

/** What to use instead of the services that are not served. */
const INSTEAD = {
  'event_store.client.users.Users':
    'Tetralog has tokens instead of users. Send one as the password',
  'event_store.client.operations.Operations': "use the command line, such as 'tetralog scavenge'",
  'event_store.client.monitoring.Monitoring': 'use GET /metrics',
}

type Run<R> = (call: KurrentCall, request: R) => Promise<void>

/** Returns the services of one server. Nothing here destroys an event, so no method needs `admin`. */
export function kurrentServices(storeOf: StoreOf, hasTokens: boolean): MethodTable[] {
  const server = new Server(storeOf, hasTokens)
  const groups = new Groups()
  const unary = (
    needs: GrpcMethod['needs'],
    run: Run<Buffer>,
    requestBytes = REQUEST_BYTES,
  ): GrpcMethod => ({
    needs,
    requestBytes,
    run: (_, request, exchange) => run(new KurrentCall(server, exchange), request),
  })
  const streamed = (run: Run<Requests>, requestBytes: number): GrpcMethod => ({
    needs: 'append',
    requestBytes,
    runStreamed: (_, requests, exchange) => run(new KurrentCall(server, exchange), requests),
  })
  const ofGroups = (needs: GrpcMethod['needs'], run: Run<Buffer>): GrpcMethod =>
    unary(needs, withGroups(run))
  const table = (service: string, methods: MethodTable['methods']): MethodTable => ({
    service,
    methods,
    errorOf: kurrentErrorOf,
  })

  const served = [
    table('event_store.client.streams.Streams', {
      // The Node.js client reads through a Rust addon, whose socket uses Nagle's algorithm.
      Read: { ...unary('read', readOrSubscribe), promptsCaller: true },
      Append: streamed(append, MAX_APPEND_BYTES),
      BatchAppend: streamed(batchAppend, MAX_APPEND_BYTES),
      Delete: unary('append', softDelete),
      Tombstone: unary('append', tombstone),
    }),
    table('kurrentdb.protocol.v2.streams.StreamsService', {
      AppendSession: streamed(appendSession, MAX_APPEND_BYTES),
      AppendRecords: unary('append', appendRecords, MAX_APPEND_BYTES),
    }),
    table('event_store.client.persistent_subscriptions.PersistentSubscriptions', {
      Create: ofGroups('append', (call, request) => groups.create(call, request)),
      Update: ofGroups('append', (call, request) => groups.update(call, request)),
      Delete: ofGroups('append', (call, request) => groups.delete(call, request)),
      Read: streamed(
        withGroups((call, requests) => groups.read(call, requests)),
        ACK_BYTES,
      ),
      GetInfo: ofGroups('read', (call, request) => getInfo(call, request, groups)),
      List: ofGroups('read', (call, request) => list(call, request, groups)),
      ReplayParked: ofGroups('append', (call, request) =>
        replayParked(call, request, (name) => groups.dispatcherOf(name)?.flush()),
      ),
      RestartSubsystem: ofGroups('append', (call) => call.answer(Empty, {})),
    }),
    table('event_store.client.gossip.Gossip', {
      Read: { ...unary('nothing', gossip), checksToken: true },
    }),
  ]
  return [
    ...served,
    table('event_store.client.server_features.ServerFeatures', {
      GetSupportedMethods: unary('nothing', (call) => supportedMethods(call, served)),
    }),
    {
      ...table(PROJECTIONS, { Enable: unary('append', enableProjection) }),
      instead: INSTEAD_OF_PROJECTIONS,
    },
    ...Object.entries(INSTEAD).map(([service, instead]) => ({ service, methods: {}, instead })),
  ]
}

/**
 * Admits a call on groups. They belong to the whole store, so limited tokens are refused. A node catches up first, because the
 * group may just have been created through another node.
 */
function withGroups<R>(run: Run<R>): Run<R> {
  return async (call, request) => {
    if (call.exchange.restriction !== undefined)
      throw accessDenied(
        'A limited token cannot use persistent subscriptions: use a catch-up subscription.',
      )
    await call.exchange.session?.beforeStateRead()
    await run(call, request)
  }
}

async function readOrSubscribe(call: KurrentCall, bytes: Buffer): Promise<void> {
  const request = await requestOf(call, ReadRequest.decode(bytes).options ?? {})
  const { name } = request.view
  if (request.options.subscription) {
    refuseFollowingParked(name)
    return subscribe(call, request)
  }
  const group = parkedOf(name)
  return group === undefined ? read(call, request) : readParked(call, group, request)
}

const EnableRequest = message({ options: [1, message({ name: [1, string] })] })
const ALWAYS_ON = ['$by_category', '$by_event_type', '$streams', '$stream_by_category']

/** Many programs enable the system projections when they start. Their streams are always available here, so that succeeds. */
function enableProjection(call: KurrentCall, request: Buffer): Promise<void> {
  if (ALWAYS_ON.includes(EnableRequest.decode(request).options?.name ?? ''))
    return call.answer(Empty, {})
  throw new GrpcError('UNIMPLEMENTED', `${INSTEAD_OF_PROJECTIONS}.`)
}
