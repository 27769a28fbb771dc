// Detects that a connection failed because the server rejected the client's certificate.

import type { Socket } from 'node:net'
import type { TLSSocket } from 'node:tls'
import { type ErrorData, unreachable } from '../../core/errors/error-data.js'
import { dateNow, getBuiltinModule } from '../../core/loop/platform.js'

/**
 * The TLS alerts for a rejected certificate. Node.js writes "alert unknown ca", Bun "ALERT_UNKNOWN_CA", and Deno
 * "alert: UnknownCA".
 */
const ALERT = /alert[ _:]+(certificate[ _]?[a-z]+|[a-z]+[ _]?certificate|unknown[ _]?ca)/i

/**
 * Explains a socket error that occurred before any response. Returns undefined if the client's certificate is not the
 * cause.
 */
export function certificateRefusal(
  url: string,
  { message, code }: NodeJS.ErrnoException,
  socket: Socket | null | undefined,
  cert: string | undefined,
): ErrorData | undefined {
  const server = `The server at ${url}`
  const final = (problem: string): ErrorData => ({
    code: 'ERR_FORBIDDEN',
    message: `${server} ${problem}.`,
    needed: 'read',
    isAboutCertificate: true,
  })
  const advice = 'use a valid one from the authority that it trusts'
  const alert = ALERT.exec(message)?.[1]
  if (alert !== undefined) {
    return cert === undefined
      ? final(
          'requires a client certificate: pass one with the options cert and key, or with --cert FILE and --key FILE',
        )
      : final(`refuses the client certificate (${alert}): ${advice}`)
  }
  const hasHungUp = (code === 'ECONNRESET' || code === 'EPIPE') && (socket as TLSSocket)?.authorized
  if (cert === undefined || !hasHungUp) return undefined
  const { validTo } = new (getBuiltinModule('node:crypto').X509Certificate)(cert)
  if (Date.parse(validTo) < dateNow())
    return final(`refuses the client certificate, which expired on ${validTo}: renew it`)
  // A Node.js server rejects a certificate without an alert, which looks the same as a crash. A crash must not end the
  // client's subscriptions, so this error is retryable.
  return {
    ...unreachable(url, ''),
    isAboutCertificate: true,
    message: `${server} hung up after the TLS handshake, so it probably refuses the client certificate: ${advice}.`,
  }
}

/** Whether an error came from `certificateRefusal()`. */
export const isAboutCertificate = (error: object): boolean => 'isAboutCertificate' in error
