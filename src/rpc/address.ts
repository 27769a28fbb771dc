// Validates a server's address and the settings for connecting to it.

import { describe } from '../base/describe.js'
import { invalidArgument } from '../base/errors.js'
import { getBuiltinModule } from '../base/platform.js'
import { isUint8 } from '../base/validate/bytes.js'
import type { Fields } from '../base/validate/options.js'

export interface Address {
  /** The server's address, without anything after its path. */
  readonly url: URL
  readonly token: string | undefined
  /** In PEM. */
  readonly ca: string | undefined
}

/** Whether a word is the address of a server, and no path. */
export const isServerUrl = (word: string): boolean => /^https?:\/\//i.test(word)

/** `options` names the object that takes the token. */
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
      `has more than a host and a path: a token belongs in ${options}.token`,
    )
  }
  return url
}

export function checkedToken(token: unknown, argument: string): string | undefined {
  if (token === undefined || (typeof token === 'string' && /^[!-~]+$/.test(token))) return token
  // The message must not show it.
  throw invalidArgument(argument, 'must be a string without spaces or line breaks, and not empty')
}

/** Returns certificates in PEM. Node.js ignores all other forms without an error. */
function checkedAuthority(ca: unknown, argument: string): string | undefined {
  if (ca === undefined) return undefined
  const bytes = isUint8(ca) ? Buffer.from(ca) : undefined
  const text = bytes?.toString(bytes[0] === 0xff && bytes[1] === 0xfe ? 'utf16le' : 'utf8') ?? ca
  const pem =
    typeof text === 'string' && text.includes('-----BEGIN')
      ? text.replace(/^\ufeff/, '')
      : undefined
  try {
    const first = new (getBuiltinModule('node:crypto').X509Certificate)(pem ?? (bytes as Buffer))
    return pem ?? first.toString()
  } catch {
    throw invalidArgument(
      argument,
      'must be a certificate, as text in PEM or as bytes in PEM or DER: read its file first',
    )
  }
}

export function checkedCredentials(
  { token, ca }: Fields<'token' | 'ca'>,
  options: string,
): Omit<Address, 'url'> {
  return {
    token: checkedToken(token, `${options}.token`),
    ca: checkedAuthority(ca, `${options}.ca`),
  }
}
