// Validates a server's address and the settings for connecting to it.

import { decodedText } from '../../core/codec/decoding.js'
import { describe, messageOf } from '../../core/errors/describe.js'
import { invalidArgument } from '../../core/errors/errors.js'
import { getBuiltinModule } from '../../core/loop/platform.js'
import { isUint8 } from '../../core/validate/bytes.js'
import type { Fields } from '../../core/validate/options.js'
import { encodingAdvice, plainLine, plainText } from '../../files/plain-text.js'

/** Certificates and a private key, all as PEM text. */
export interface TlsSettings {
  readonly ca: string | undefined
  readonly cert: string | undefined
  readonly key: string | undefined
}

export interface Address extends TlsSettings {
  /** The server's URL, without credentials, query or fragment. */
  readonly url: URL
  readonly token: string | undefined
}

/** Returns whether a string is a server's URL, as opposed to a path. */
export const isServerUrl = (word: string): boolean => /^https?:\/\//i.test(word)

/** Validates a server's URL. `options` is the name of the object that takes the token, for error messages. */
export function checkedAddress(address: unknown, argument: string, options: string): URL {
  const text = address instanceof URL ? address.href : address
  if (typeof text !== 'string' || !isServerUrl(text) || !URL.canParse(text)) {
    throw invalidArgument(
      argument,
      `must be the address of a server, like 'http://localhost:2113', not ${describe(text)}`,
    )
  }
  const url = new URL(text)
  if (url.username !== '' || url.password !== '' || url.search !== '' || url.hash !== '') {
    throw invalidArgument(
      argument,
      `must have only a host and a path: pass a token in ${options}.token`,
    )
  }
  return url
}

export function checkedToken(token: unknown, argument: string): string | undefined {
  if (token === undefined) return undefined
  const text = typeof token === 'string' ? plainLine(token) : ''
  if (/^[!-~]+$/.test(text)) return text
  // Never quote the token in the message.
  throw invalidArgument(
    argument,
    `must be a string without spaces or line breaks, and not empty${encodingAdvice(token)}`,
  )
}

/** The first byte of a certificate or key in DER. */
const DER_SEQUENCE = 0x30

/** Returns a file's contents as text if they are PEM, and undefined otherwise. */
function pemOf(given: unknown, argument: string): string | undefined {
  if (isUint8(given) && given[0] === DER_SEQUENCE && !Buffer.from(given).includes('-----BEGIN'))
    return undefined
  const text = plainText(
    isUint8(given) ? decodedText(given, argument) : typeof given === 'string' ? given : '',
  )
  return text.includes('-----BEGIN') ? text : undefined
}

/** A value that is not PEM at all is usually the path of a file. */
const adviceFor = (pem: string | undefined, given: unknown): string =>
  pem === undefined ? `: read its file first${encodingAdvice(given)}` : ''

/** Validates certificates and converts them to PEM, because Node.js silently ignores any other format. */
function checkedCertificates(given: unknown, argument: string): string | undefined {
  if (given === undefined) return undefined
  const pem = pemOf(given, argument)
  try {
    const first = new (getBuiltinModule('node:crypto').X509Certificate)(pem ?? (given as Buffer))
    return pem ?? first.toString()
  } catch {
    throw invalidArgument(
      argument,
      `must be a certificate, as text in PEM or as bytes in PEM or DER${adviceFor(pem, given)}`,
    )
  }
}

/** Validates a private key against its certificate. No message quotes the key. */
function checkedKey(given: unknown, cert: string, options: string): string {
  const { createPrivateKey, X509Certificate } = getBuiltinModule('node:crypto')
  const pem = pemOf(given, `${options}.key`)
  const key = pem ?? ''
  let isOwn: boolean
  try {
    isOwn = new X509Certificate(cert).checkPrivateKey(createPrivateKey({ key, passphrase: '' }))
  } catch {
    throw invalidArgument(
      `${options}.key`,
      `must be a private key in PEM, without a password${adviceFor(pem, given)}`,
    )
  }
  if (!isOwn) {
    throw invalidArgument(
      `${options}.key`,
      'does not belong to the first certificate in cert or --cert',
    )
  }
  try {
    getBuiltinModule('node:tls').createSecureContext({ cert, key })
  } catch (error) {
    throw invalidArgument(`${options}.cert`, `cannot be used for TLS (${messageOf(error)})`)
  }
  return key
}

export const CREDENTIAL_KEYS = ['token', 'ca', 'cert', 'key'] as const

export function checkedCredentials(
  given: Fields<(typeof CREDENTIAL_KEYS)[number]>,
  options: string,
): Omit<Address, 'url'> {
  const cert = checkedCertificates(given.cert, `${options}.cert`)
  if ((cert === undefined) !== (given.key === undefined)) {
    throw invalidArgument(
      `${options}.${cert === undefined ? 'cert' : 'key'}`,
      'is missing: pass a client certificate and its key together',
    )
  }
  return {
    token: checkedToken(given.token, `${options}.token`),
    ca: checkedCertificates(given.ca, `${options}.ca`),
    cert,
    key: cert && checkedKey(given.key, cert, options),
  }
}
