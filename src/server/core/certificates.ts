// Loads a server's TLS certificate, its key and the authority for client certificates, and reloads them when the files change.

import { createPrivateKey, X509Certificate } from 'node:crypto'
import { createServer, type Server } from 'node:tls'
import { invalidArgument } from '../../core/errors/errors.js'
import type { Conditions } from '../../core/health/conditions.js'
import { clearInterval, dateNow, setInterval } from '../../core/loop/platform.js'
import type { ServeSettings } from '../program/options.js'
import { fileProblem, readTexts, watchTexts } from './watched-files.js'

/** Returns a TLS server whose handshakes always use the current files, and a function that stops watching them. */
export async function tlsServer(
  files: NonNullable<ServeSettings['tls']>,
  pollMs: number,
  conditions: Conditions,
): Promise<{ server: Server; stop: () => void }> {
  const paths = [files.cert, files.key, files.ca].filter((path) => path !== undefined)
  const server = createServer({
    ALPNProtocols: ['h2', 'http/1.1'],
    requestCert: files.ca !== undefined,
    rejectUnauthorized: true,
  })
  /** The validity period of the certificate in use. */
  let validity: { from: number; to: number } | undefined
  const checkDates = (): void => {
    const time = dateNow()
    if (validity === undefined || (validity.from <= time && time <= validity.to)) {
      conditions.end(server)
      return
    }
    const problem =
      time < validity.from
        ? `is not valid before ${new Date(validity.from).toISOString()}: check this machine's clock`
        : `expired at ${new Date(validity.to).toISOString()}: renew it`
    conditions.raise(
      server,
      fileProblem(`The certificate in ${files.cert} ${problem}. Clients refuse it.`),
    )
  }
  const use = ([cert = '', key = '', authorities]: readonly string[]): void => {
    const ca = authorities === undefined ? undefined : trustedIn(authorities, files.ca)
    try {
      if (cert === '' || key === '') throw new Error('a file is empty')
      const leaf = new X509Certificate(cert)
      // OpenSSL compares the two only if their keys are of one type.
      if (!leaf.checkPrivateKey(createPrivateKey({ key, passphrase: '' }))) {
        throw new Error('the key does not belong to the certificate')
      }
      server.setSecureContext({ cert, key, ca })
      validity = { from: Date.parse(leaf.validFrom), to: Date.parse(leaf.validTo) }
    } catch (cause) {
      const problem = `must name a certificate and its key, in PEM and without a password, but ${files.cert} and ${files.key} are not (${(cause as Error).message})`
      throw invalidArgument('options.tls', problem, undefined, { cause })
    }
    checkDates()
  }
  const texts = await readTexts(paths)
  use(texts)
  const stopWatching = watchTexts('TLS file', paths, texts, pollMs, conditions, use)
  const timer = setInterval(checkDates, pollMs).unref()
  const stop = (): void => {
    stopWatching()
    clearInterval(timer)
  }
  return { server, stop }
}

/** Returns the certificate authorities in a file, marked so that each can act as a trust anchor. */
function trustedIn(text: string, path: string | undefined): string {
  const refuse = (problem: string, cause?: unknown): Error =>
    invalidArgument('options.tls.ca', problem, undefined, { cause })
  if (text.includes('-----BEGIN X509 CRL-----'))
    throw refuse(`names ${path}, which has a revocation list that would not be checked: remove it`)
  let all: X509Certificate[]
  try {
    // Node.js ignores text that is not a certificate, and with an empty file it would trust all public authorities.
    all = (text.match(CERTIFICATE) ?? ['']).map((pem) => new X509Certificate(pem))
  } catch (cause) {
    const problem = `must name the certificates of an authority, in PEM, but ${path} has something else`
    throw refuse(problem, cause)
  }
  const rootless = all.filter((one) => !all.some((issuer) => one.checkIssued(issuer)))
  // Of two copies of a certificate, OpenSSL keeps the first.
  return rootless.map(asTrustedForClients).join('') + text
}

const CERTIFICATE = /-----BEGIN CERTIFICATE-----[^-]*(?:-----END CERTIFICATE-----)?/g

/** What `openssl x509 -addtrust clientAuth` appends to a certificate, in DER. */
const TRUST_FOR_CLIENTS = Buffer.from('300c300a06082b06010505070302', 'hex')

/** OpenSSL follows a chain up to a root, unless it meets a certificate that is marked as trusted. */
function asTrustedForClients({ raw }: X509Certificate): string {
  const lines = Buffer.concat([raw, TRUST_FOR_CLIENTS])
    .toString('base64')
    .replace(/.{1,64}/g, '$&\n')
  return `-----BEGIN TRUSTED CERTIFICATE-----\n${lines}-----END TRUSTED CERTIFICATE-----\n`
}
