// Recognises that a server has not accepted the certificate of its client.

import type { Socket } from 'node:net'
import type { TLSSocket } from 'node:tls'
import { type ErrorData, unreachable } from '../base/error-data.js'
import { dateNow, getBuiltinModule } from '../base/platform.js'

/** The TLS alerts for that. Node.js writes "alert unknown ca", Bun "ALERT_UNKNOWN_CA", and Deno "alert: UnknownCA". */
const ALERT = /alert[ _:]+(certificate[ _]?[a-z]+|[a-z]+[ _]?certificate|unknown[ _]?ca)/i

/** Explains the error of a socket that has had no answer. Returns undefined if the client's certificate is not to blame. */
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
  })
  const cure = 'use a valid one from the authority that it trusts'
  const alert = ALERT.exec(message)?.[1]
  if (alert !== undefined) {
    return cert === undefined
      ? final('requires a client certificate: give one with the options cert and key')
      : final(`refuses the client certificate (${alert}): ${cure}`)
  }
  const hasHungUp = (code === 'ECONNRESET' || code === 'EPIPE') && (socket as TLSSocket)?.authorized
  if (cert === undefined || !hasHungUp) return undefined
  const { validTo } = new (getBuiltinModule('node:crypto').X509Certificate)(cert)
  if (Date.parse(validTo) < dateNow())
    return final(`refuses the client certificate, which expired on ${validTo}: renew it`)
  // Node.js refuses without an alert. A crash looks the same, and must not end a client's subscriptions.
  return {
    ...unreachable(url, ''),
    message: `${server} hangs up after the TLS handshake, so it probably refuses the client certificate: ${cure}.`,
  }
}

/** Whether a message is one of those above. */
export const isAboutCertificate = (message: string): boolean =>
  message.includes('client certificate')
