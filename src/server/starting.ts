// Listens on a node's port while the node clones or catches up. It reports the node as live, so that an orchestrator does not
// restart it, but not as ready.

import type { IncomingMessage, ServerResponse } from 'node:http'
import { Http2ServerRequest, Http2ServerResponse } from 'node:http2'
import { Conditions } from '../core/health/conditions.js'
import { AcceptGate } from './core/accept-gate.js'
import { tlsServer } from './core/certificates.js'
import { LIMITS } from './core/limits.js'
import { Port, type Responder } from './core/port.js'
import { HttpError, refuseSocket } from './core/problem-details.js'
import type { ServeSettings } from './program/options.js'

const LIVE = {
  status: 200,
  headers: { 'content-type': 'application/json' },
  body: '{"status":"live"}\n',
}
/** gRPC clients map this HTTP status to UNAVAILABLE. */
const STARTING = new HttpError(
  503,
  'ERR_JOURNAL',
  'The node is starting, and has not caught up: try again, or another one.',
  { reason: 'behind' },
)

function answer(
  request: IncomingMessage | Http2ServerRequest,
  response: ServerResponse | Http2ServerResponse,
): void {
  const { status, headers, body } = request.url?.split('?')[0] === '/health/live' ? LIVE : STARTING
  request.resume()
  // Both kinds of response take these arguments, but their overloads have no signature in common.
  ;(response as ServerResponse).writeHead(status, headers).end(body)
}

const RESPONDER: Responder = {
  request(_, request, response) {
    // The next request may be for the real server.
    answer(request, response.setHeader('connection', 'close'))
  },
  stream: (_, stream, headers, raw) =>
    answer(new Http2ServerRequest(stream, headers, {}, raw), new Http2ServerResponse(stream)),
  webSocket: (_, __, socket) => refuseSocket(socket, STARTING),
  resetStreams() {},
}

/** Returns the function that frees the port at once. */
export async function listenWhileStarting(settings: ServeSettings): Promise<() => void> {
  // There is no store yet to list them, so they are only logged.
  const conditions = new Conditions()
  const tls = settings.tls && (await tlsServer(settings.tls, LIMITS.pollMs, conditions))
  const port = new Port(RESPONDER, LIMITS, new AcceptGate(), conditions, tls?.server)
  const close = (): void => {
    tls?.stop()
    void port.close()
  }
  await port.listen(settings.host, settings.port).catch((error: unknown) => {
    close()
    throw error
  })
  return close
}
