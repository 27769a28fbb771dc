// The gRPC service on a port of its own, and two clients: @grpc/grpc-js, and bare HTTP/2 for what no library would send.

import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import {
  type ClientHttp2Session,
  type ClientHttp2Stream,
  connect,
  createServer,
  type IncomingHttpHeaders,
  type OutgoingHttpHeaders,
  type ServerHttp2Stream,
} from 'node:http2'
import type { AddressInfo } from 'node:net'
import { fileURLToPath } from 'node:url'
import {
  type ChannelCredentials,
  type ChannelOptions,
  Client,
  credentials,
  Metadata,
  status,
} from '@grpc/grpc-js'
import { loadSync, type MethodDefinition, type ServiceDefinition } from '@grpc/proto-loader'
import { onTestFinished } from 'vitest'
import type { Store } from '../../index.js'
import { PERMISSIONS } from '../../src/core/permissions.js'
import { MemoryBudget } from '../../src/remote/rpc/memory-budget.js'
import { AcceptGate } from '../../src/server/core/accept-gate.js'
import { EVENTFOLD } from '../../src/server/eventfold/methods.js'
import { type GrpcLimits, LIMITS } from '../../src/server/grpc/limits.js'
import { GrpcService } from '../../src/server/grpc/service.js'
import { memoryStore } from '../helpers/stores.js'

const definitions = loadSync(
  ['../../docs/eventfold.proto', 'grpc-health.proto'].map((path) =>
    fileURLToPath(new URL(path, import.meta.url)),
  ),
  { keepCase: true, longs: Number, enums: String, defaults: true },
)

export const METHODS = {
  ...(definitions['eventfold.EventStore'] as ServiceDefinition),
  ...(definitions['grpc.health.v1.Health'] as ServiceDefinition),
} as Record<Name, MethodDefinition<object, object>>

export const ALL = '18446744073709551615'

export interface Recorded {
  event_id: string
  stream_id: string
  stream_version: number
  global_position: number
  event_type: string
  metadata: Buffer
  payload: Buffer
  recorded_at: number
}

interface Responses {
  Append: Record<`${'first' | 'last'}_${'stream_version' | 'global_position'}`, number>
  ReadStream: { events: Recorded[] }
  ReadAll: { events: Recorded[] }
  ListStreams: { streams: object[] }
  SubscribeAll: { event?: Recorded; caught_up?: object }
  SubscribeStream: Responses['SubscribeAll']
  Check: { status: string }
  Watch: { status: string }
}

export type Name = keyof Responses

export const proposed = (fields?: object) => ({
  event_id: randomUUID(),
  event_type: 'happened',
  ...fields,
})

export const appending = (stream_id: string, events: object[], expected: object = { any: {} }) => ({
  stream_id,
  events,
  expected_version: expected,
})

/** Gives the name of the status with which a call ends. */
export const statusOf = (call: Promise<unknown>): Promise<string | undefined> =>
  call.then(
    () => 'OK',
    (error) => status[error.code] ?? Promise.reject(error),
  )

export function clientOf(
  url: string,
  given: {
    headers?: Record<string, string>
    options?: ChannelOptions
    tls?: ChannelCredentials
  } = {},
) {
  const client = new Client(new URL(url).host, given.tls ?? credentials.createInsecure(), {
    'grpc.enable_http_proxy': 0,
    'grpc.use_local_subchannel_pool': 1,
    ...given.options,
  })
  onTestFinished(() => client.close())
  const metadata = Metadata.fromHttp2Headers(given.headers ?? {})
  return {
    call<N extends Name>(name: N, request: object = {}): Promise<Responses[N]> {
      const { path, requestSerialize, responseDeserialize } = METHODS[name]
      return new Promise((resolve, reject) => {
        client.makeUnaryRequest(
          path,
          requestSerialize,
          responseDeserialize,
          request,
          metadata,
          (error, response) => (error ? reject(error) : resolve(response as Responses[N])),
        )
      })
    },
    /** `seen` has the position of each event, 'caught up', or the state of health. `ended` gives the status. */
    follow(name: Name, request: object = {}) {
      const { path, requestSerialize, responseDeserialize } = METHODS[name]
      const call = client.makeServerStreamRequest(
        path,
        requestSerialize,
        responseDeserialize,
        request,
        metadata,
      )
      const seen: (number | string)[] = []
      call.on('data', (message) => seen.push(summary(message)))
      call.on('error', () => {})
      const ended = new Promise((resolve) => call.on('status', ({ code }) => resolve(status[code])))
      onTestFinished(() => call.cancel())
      return { seen, ended, cancel: () => call.cancel() }
    },
  }
}

export function summary(message: Responses['SubscribeAll'] & { status?: string }): number | string {
  return message.status ?? message.event?.global_position ?? (message.caught_up ? 'caught up' : '?')
}

export function framed(message: Uint8Array, flag = 0, length = message.length): Buffer {
  const prefix = Buffer.of(flag, 0, 0, 0, 0)
  prefix.writeUInt32BE(length, 1)
  return Buffer.concat([prefix, message])
}

export const requestOf = (name: Name, request: object = {}): Buffer =>
  framed(METHODS[name].requestSerialize(request))

export function messagesIn(name: Name, body: Buffer): object[] {
  const messages: object[] = []
  for (let at = 0; at < body.length;) {
    const end = at + 5 + body.readUInt32BE(at + 1)
    messages.push(METHODS[name].responseDeserialize(body.subarray(at + 5, end)))
    at = end
  }
  return messages
}

export interface BareCall {
  readonly stream: ClientHttp2Stream
  /** Begins to read, and gives all that has come when the stream is closed. */
  outcome(): Promise<{ status: string | undefined; headers: IncomingHttpHeaders; body: Buffer }>
}

function bareCall(session: ClientHttp2Session, name: Name, given?: OutgoingHttpHeaders): BareCall {
  const stream = session.request({
    ':method': 'POST',
    ':path': METHODS[name].path,
    'content-type': 'application/grpc',
    te: 'trailers',
    ...given,
  })
  const headers: IncomingHttpHeaders = {}
  stream.on('response', (more) => Object.assign(headers, more))
  stream.on('trailers', (more) => Object.assign(headers, more))
  stream.on('error', () => {})
  const closed = new Promise((resolve) => stream.on('close', resolve))
  return {
    stream,
    async outcome() {
      const chunks: Buffer[] = []
      stream.on('data', (chunk: Buffer) => chunks.push(chunk))
      await closed
      return {
        status: status[Number(headers['grpc-status'])],
        headers,
        body: Buffer.concat(chunks),
      }
    },
  }
}

/** The header `right` says what a caller may do; without it, everything. */
export async function served(limits?: Partial<GrpcLimits & { heldBytes: number }>, given?: Store) {
  const store = given ?? (await memoryStore())
  const service = new GrpcService([EVENTFOLD], {
    limits: { ...LIMITS, ...limits },
    memory: new MemoryBudget(limits?.heldBytes ?? 2 ** 28),
    gate: new AcceptGate(),
  })
  const connection = { bytesRead: 0, isReused: false }
  const server = createServer()
  /** The server's ends of the calls that are open. */
  const streams = new Set<ServerHttp2Stream>()
  server.on('connection', (socket) => {
    Object.defineProperty(connection, 'bytesRead', { get: () => socket.bytesRead })
  })
  server.on('stream', (stream: ServerHttp2Stream, headers) => {
    streams.add(stream)
    const right = PERMISSIONS.find((right) => right === (headers.right ?? 'admin'))
    void service.handle(stream, headers, { right, store, connection })
    stream.on('close', () => streams.delete(stream))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  const connected = () => connect(url).on('error', () => {})
  const session = connected()
  let current = session
  onTestFinished(() => {
    for (const one of [session, current]) one.destroy()
    server.close()
  })
  const open = (name: Name, headers?: OutgoingHttpHeaders) => {
    // HTTP/2 ends a session that resets more than a thousand calls in a short time.
    if (current.closed || current.destroyed) current = connected()
    return bareCall(current, name, headers)
  }
  const send = (name: Name, body: Buffer, headers?: OutgoingHttpHeaders): BareCall => {
    const call = open(name, headers)
    call.stream.end(body)
    return call
  }
  return { store, service, streams, url, session, open, send, ...clientOf(url) }
}
