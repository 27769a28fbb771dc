// The arguments of Store.connect(), checked.
import { invalidArgument, wrapThrown } from '../engine/errors.js'
import { type Address, checkedAddress, checkedCredentials } from './address.js'
import { optionalSignal, readFields } from './options.js'
import { type Settings, settings } from './store-options.js'

export interface Connecting extends Pick<Settings, 'upcast' | 'schemas'>, Omit<Address, 'url'> {
  /** One server, or some nodes of a cluster. */
  readonly urls: readonly URL[]
  readonly signal: AbortSignal | undefined
}

function checkedAddresses(value: unknown): URL[] {
  try {
    return Array.isArray(value)
      ? Array.from(value, (one, nth) => checkedAddress(one, `url[${nth}]`, 'options'))
      : [checkedAddress(value, 'url', 'options')]
  } catch (error) {
    throw wrapThrown('url', error)
  }
}

export function connectOptions(address: unknown, options: unknown): Connecting {
  const urls = checkedAddresses(address)
  if (urls.length === 0) throw invalidArgument('url', 'is an empty list: name at least one server')
  const { token, ca, signal, ...own } = readFields(options ?? {}, 'options', [
    'token',
    'ca',
    'signal',
    'upcast',
    'schemas',
  ])
  const credentials = checkedCredentials({ token, ca }, 'options')
  const { upcast, schemas } = settings(own)
  return { urls, ...credentials, signal: optionalSignal(signal), upcast, schemas }
}
