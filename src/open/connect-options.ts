// Validates the arguments of Store.connect().

import { describe } from '../core/errors/describe.js'
import { invalidArgument, wrapThrown } from '../core/errors/errors.js'
import { boolean, integer, optionalSignal, readFields } from '../core/validate/options.js'
import { CREDENTIAL_KEYS, checkedAddress, checkedCredentials } from '../remote/rpc/address.js'
import type { Servers } from '../remote/rpc/network-dialer.js'
import type { ConnectOptions } from '../types/index.js'
import { type EngineOptions, settings } from './options.js'

export interface CheckedConnectOptions
  extends Pick<EngineOptions, 'upcast' | 'schemas' | 'encryption'>,
    Servers,
    Pick<ConnectOptions, 'onConnectionChange'> {
  readonly discover: boolean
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

const KEYS = [
  ...CREDENTIAL_KEYS,
  'discover',
  'timeoutMs',
  'connectTimeoutMs',
  'onConnectionChange',
  'signal',
  'formerly',
  'upcast',
  'schemas',
  'encryption',
] as const

const optionalTimeout = (value: unknown, argument: string): number | undefined =>
  value === undefined ? undefined : integer(value, argument, 1, 2 ** 31 - 1)

export function connectOptions(address: unknown, options: unknown): CheckedConnectOptions {
  const urls = checkedAddresses(address)
  if (urls.length === 0) throw invalidArgument('url', 'is an empty list: name at least one server')
  const { token, ca, cert, key, ...others } = readFields(options ?? {}, 'options', KEYS)
  const { discover, signal, timeoutMs, connectTimeoutMs, onConnectionChange, ...storeFields } =
    others
  if ((cert ?? ca) !== undefined && !urls.some(({ protocol }) => protocol === 'https:')) {
    const argument = cert === undefined ? 'options.ca' : 'options.cert'
    throw invalidArgument(argument, 'is for an address that begins with https://')
  }
  const isTokenFunction = typeof token === 'function'
  if (onConnectionChange !== undefined && typeof onConnectionChange !== 'function') {
    throw invalidArgument(
      'options.onConnectionChange',
      `must be a function, not ${describe(onConnectionChange)}`,
    )
  }
  const { upcast, schemas, encryption } = settings(storeFields)
  return {
    ...{ urls, upcast, schemas, encryption, signal: optionalSignal(signal) },
    ...checkedCredentials({ token: isTokenFunction ? undefined : token, ca, cert, key }, 'options'),
    discover: discover !== undefined && boolean(discover, 'options.discover'),
    ...(isTokenFunction && { token: token as () => string }),
    timeoutMs: optionalTimeout(timeoutMs, 'options.timeoutMs'),
    connectTimeoutMs: optionalTimeout(connectTimeoutMs, 'options.connectTimeoutMs'),
    onConnectionChange: onConnectionChange as CheckedConnectOptions['onConnectionChange'],
  }
}
