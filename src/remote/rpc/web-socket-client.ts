// Opens a WebSocket to a server, and explains why that failed. The deterministic simulation replaces this module.
import type { IncomingMessage } from 'node:http'
import type { LookupFunction, Socket } from 'node:net'
import type { ClientOptions } from 'ws'
import { fromData, unreachable } from '../../core/errors/error-data.js'
import { forbidden, overloaded } from '../../core/errors/errors.js'
import { onAbort } from '../../core/loop/abort.js'
import { parseJson } from '../../core/loop/platform.js'
import type { TlsSettings } from './address.js'
import { certificateRefusal } from './certificate-refusal.js'
import { type OpenTransport, SILENT } from './dialer.js'
import { lookupOf } from './endpoints.js'
import { FRAME_BYTES, loadWebSocket, overWebSocket, SUBPROTOCOL } from './web-socket.js'

/** How long the server has to confirm that a connection is closed. The process stays alive meanwhile. */
const CLOSE_MS = 1000
/** How much of an error response is read. */
const REFUSAL_BYTES = 4096
/** OpenSSL's error codes for a certificate that no trusted authority has signed. */
const UNTRUSTED = /SELF_SIGNED|^UNABLE_TO_(GET_ISSUER|VERIFY)/
const NO_TLS = 'it does not speak TLS, so try an address that begins with http://'

export function transportOpener({ ca, cert, key }: TlsSettings): OpenTransport {
  const Client = loadWebSocket()
  return (endpoint, token, signal) => {
    const { url } = endpoint
    let raw: Socket
    const options: ClientOptions & { closeTimeout: number; lookup: LookupFunction } = {
      headers: token === undefined ? {} : { authorization: `Bearer ${token}` },
      ...(ca !== undefined && { ca }),
      ...(cert !== undefined && { cert, key }),
      lookup: lookupOf(endpoint),
      perMessageDeflate: false,
      maxPayload: FRAME_BYTES,
      closeTimeout: CLOSE_MS,
      // Masking protects proxies from scripts in browsers, which does not apply here. A zero mask saves a pass over the
      // data.
      generateMask: (mask) => void mask.fill(0),
      finishRequest(request) {
        request.on('socket', (own) => {
          raw = own.unref()
        })
        request.end()
      },
    }
    const address = `${url.origin.replace('http', 'ws')}${url.pathname.replace(/\/$/, '')}/link`
    const socket = new Client(address, SUBPROTOCOL, options)
    return new Promise((resolve, reject) => {
      onAbort(signal, () => socket.terminate())
      socket.on('open', () => resolve(overWebSocket(socket, raw)))
      socket.on('unexpected-response', async (_, response) => {
        reject(errorForResponse(url, response, await problemIn(response)))
        socket.terminate()
      })
      socket.on('error', (error: NodeJS.ErrnoException) => {
        const { message, code = '' } = error
        const advice = UNTRUSTED.test(code)
          ? ' (pass a certificate to trust in options.ca, or with --ca FILE)'
          : ''
        const reason = code === 'EPROTO' ? NO_TLS : `${message || code}${advice}`
        const refusal = certificateRefusal(url.href, error, raw, cert)
        reject(fromData(refusal ?? unreachable(url.href, signal.aborted ? SILENT : reason)))
      })
    })
  }
}

/** The body of a Tetralog server's error response. */
interface Problem {
  readonly code: string
  readonly detail: string
  readonly isTokenExpired?: true
}

/** Parses an error response. Returns undefined if it did not come from Tetralog, but from a proxy, for example. */
async function problemIn(response: IncomingMessage): Promise<Problem | undefined> {
  if (!response.headers['content-type']?.startsWith('application/problem+json')) return undefined
  try {
    let text = ''
    for await (const part of response.setEncoding('utf8')) {
      text += part
      if (text.length > REFUSAL_BYTES) return undefined
    }
    const problem = parseJson(text) as Problem
    return /^ERR_/.test(problem.code) ? problem : undefined
  } catch {
    return undefined
  }
}

/**
 * Converts a refused upgrade to an error. Only Tetralog's own refusal can be final: any status from a proxy is an
 * outage.
 */
function errorForResponse(
  { href }: URL,
  { statusCode = 0, statusMessage }: IncomingMessage,
  problem: Problem | undefined,
): Error {
  const status = `it answers ${statusCode} ${statusMessage}`
  if (problem === undefined) {
    const scheme = href.startsWith('http:') ? ', and a port with TLS needs https://' : ''
    const reason =
      statusCode >= 502
        ? `a proxy answers ${statusCode} ${statusMessage} in its place`
        : `${status}, and does not look like a Tetralog server. A proxy must forward WebSockets${scheme}`
    return fromData(unreachable(href, reason))
  }
  if (statusCode === 401) {
    // The server says whether the token is missing, unknown, expired or revoked.
    const message = `Connecting to ${href} needs the permission 'read'. ${problem.detail}`
    return fromData({
      code: 'ERR_FORBIDDEN',
      message,
      needed: 'read',
      ...(problem.isTokenExpired && { isTokenExpired: true }),
    })
  }
  if (statusCode === 403) return forbidden(`Connecting to ${href}`, 'read', undefined)
  if (statusCode === 503 && problem.code === 'ERR_JOURNAL')
    return overloaded(`The server at ${href} is not ready. ${problem.detail}`)
  if (statusCode === 429 || (statusCode === 503 && problem.code !== 'ERR_UNREACHABLE'))
    return overloaded(`The server at ${href} accepts no more connections: try again later.`)
  return fromData(unreachable(href, `${status}. ${String(problem.detail).replace(/\.$/, '')}`))
}
