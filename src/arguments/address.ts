// The address of a server and what it takes to connect to it, checked.
import { invalidArgument } from '../engine/errors.js'
import { isUint8 } from './bytes.js'
import { describe } from './describe.js'
import type { Fields } from './options.js'

export interface Address {
  /** The server's address, without anything after its path. */
  readonly url: URL
  readonly token: string | undefined
  readonly ca: string | Uint8Array | undefined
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

export function checkedCredentials(
  { token, ca }: Fields<'token' | 'ca'>,
  options: string,
): Omit<Address, 'url'> {
  // The message must not show it.
  if (token !== undefined && (typeof token !== 'string' || !/^[!-~]+$/.test(token))) {
    throw invalidArgument(
      `${options}.token`,
      'must be a string without spaces or line breaks, and not empty',
    )
  }
  if (ca !== undefined && !isUint8(ca) && !(typeof ca === 'string' && ca.includes('-----BEGIN'))) {
    throw invalidArgument(
      `${options}.ca`,
      'must be a certificate in PEM, as text or bytes: read its file first',
    )
  }
  return { token, ca }
}
