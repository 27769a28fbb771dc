// Validates the options of a server.
import { BlockList, isIP } from 'node:net'
import { resolve } from 'node:path'
import type { MessagePort } from 'node:worker_threads'
import { describe } from '../base/describe.js'
import { invalidArgument } from '../base/errors.js'
import { boolean, integer, readFields } from '../base/validate/options.js'

const DEFAULT_PORT = 2113

/** Plain data, so that it can go to another thread. Paths are absolute. */
export interface ServeSettings {
  /** `undefined` stands for both loopbacks. */
  readonly host: string | undefined
  readonly port: number
  readonly tls: { readonly cert: string; readonly key: string } | undefined
  readonly tokens: string | undefined
  readonly insecure: boolean
}

const LOOPBACK = new BlockList()
LOOPBACK.addSubnet('127.0.0.0', 8)
LOOPBACK.addAddress('::1', 'ipv6')

/** Whether a name or an address is this machine for certain. */
export function isLoopback(host: string): boolean {
  const family = isIP(host)
  if (family === 0) return host.toLowerCase() === 'localhost'
  return LOOPBACK.check(host, family === 4 ? 'ipv4' : 'ipv6')
}

export function serveOptions(options: unknown = {}): ServeSettings {
  const given = readFields(options, 'options', ['host', 'port', 'tls', 'tokens', 'insecure'])
  const settings: ServeSettings = {
    host: given.host === undefined ? undefined : hostOf(given.host),
    port: integer(given.port ?? DEFAULT_PORT, 'options.port', 0, 65535),
    tls: given.tls === undefined ? undefined : tlsOf(given.tls),
    tokens: given.tokens === undefined ? undefined : pathOf(given.tokens, 'options.tokens'),
    insecure: boolean(given.insecure ?? false, 'options.insecure'),
  }
  const { host, insecure } = settings
  const missing = (['tls', 'tokens'] as const).filter((name) => settings[name] === undefined)
  if (host !== undefined && !isLoopback(host) && missing.length > 0 && !insecure) {
    throw invalidArgument(
      'options.host',
      `is ${describe(host)}, which other machines may reach: give ${missing.join(' and ')} too, or insecure: true if the network protects the store`,
    )
  }
  return settings
}

function hostOf(value: unknown): string | undefined {
  const host = typeof value === 'string' ? value.replace(/^\[(.*)\]$/, '$1') : ''
  if (isIP(host) === 0 && !/^[\w.-]+$/.test(host)) {
    throw invalidArgument(
      'options.host',
      `must be an address or a name without a port, like '0.0.0.0', not ${describe(value)}`,
    )
  }
  return host.toLowerCase() === 'localhost' ? undefined : host
}

function tlsOf(value: unknown): ServeSettings['tls'] {
  const { cert, key } = readFields(value, 'options.tls', ['cert', 'key'])
  return { cert: pathOf(cert, 'options.tls.cert'), key: pathOf(key, 'options.tls.key') }
}

/** The value is never shown: it may be the secret itself, given instead of its file. */
function pathOf(value: unknown, argument: string): string {
  if (typeof value !== 'string' || value === '' || /[\n\0]|-----BEGIN/.test(value)) {
    throw invalidArgument(argument, 'must be the path of a file, not what is in it')
  }
  return resolve(value)
}

export interface ListenSettings extends ServeSettings {
  /** The token for `admin` that the server has without a file. Default: a new one. */
  readonly ownToken?: string | undefined
  /** Only the command has one. */
  readonly nodeToken?: string | undefined
  /** From `erasuresPort()`, if the server may ask a vault. */
  readonly erasures?: MessagePort | undefined
}
