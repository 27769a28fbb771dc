// The arguments of Store.connect(), checked.
import { invalidArgument } from '../engine/errors.js'
import { isUint8 } from './bytes.js'
import { describe } from './describe.js'
import { optionalSignal, readFields } from './options.js'
import { type Settings, settings } from './store-options.js'

export interface Connecting extends Pick<Settings, 'upcast' | 'schemas'> {
  /** The server's address, without anything after its path. */
  readonly url: URL
  readonly token: string | undefined
  readonly ca: string | Uint8Array | undefined
  readonly signal: AbortSignal | undefined
}

/** Whether a word is the address of a server, and no path. */
export const isServerUrl = (word: string): boolean => /^https?:\/\//i.test(word)

export function connectOptions(address: unknown, options: unknown): Connecting {
  const text = address instanceof URL ? address.href : address
  if (typeof text !== 'string' || !isServerUrl(text) || !URL.canParse(text)) {
    throw invalidArgument(
      'url',
      `must be the address of a server, like 'http://localhost:2113', not ${describe(text)}`,
    )
  }
  const url = new URL(text)
  if (url.username !== '' || url.password !== '' || url.search !== '' || url.hash !== '') {
    throw invalidArgument(
      'url',
      'has more than a host and a path: a token belongs in options.token',
    )
  }
  const { token, ca, signal, ...own } = readFields(options ?? {}, 'options', [
    'token',
    'ca',
    'signal',
    'upcast',
    'schemas',
  ])
  // The message must not show it.
  if (token !== undefined && (typeof token !== 'string' || !/^[!-~]+$/.test(token))) {
    throw invalidArgument(
      'options.token',
      'must be a string without spaces or line breaks, and not empty',
    )
  }
  if (ca !== undefined && !isUint8(ca) && !(typeof ca === 'string' && ca.includes('-----BEGIN'))) {
    throw invalidArgument(
      'options.ca',
      'must be a certificate in PEM, as text or bytes: read its file first',
    )
  }
  const { upcast, schemas } = settings(own)
  return { url, token, ca, signal: optionalSignal(signal), upcast, schemas }
}
