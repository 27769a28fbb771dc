// Validates the options of a server.
import { existsSync } from 'node:fs'
import { BlockList, isIP } from 'node:net'
import { resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { MessagePort } from 'node:worker_threads'
import { describe } from '../../core/errors/describe.js'
import { invalidArgument } from '../../core/errors/errors.js'
import { boolean, integer, oneOf, readFields } from '../../core/validate/options.js'
import { plainLine } from '../../files/plain-text.js'

const DEFAULT_PORT = 2113
const MAX_NAME_LENGTH = 100

/**
 * The validated options of a server. They are plain data, so that they can be sent to its thread. Paths are absolute.
 */
export interface ServeSettings {
  /** `undefined` means both loopback addresses, IPv4 and IPv6. */
  readonly host: string | undefined
  readonly port: number
  readonly tls:
    | { readonly cert: string; readonly key: string; readonly ca: string | undefined }
    | undefined
  readonly tokens: string | undefined
  readonly jwt: JwtSettings | undefined
  readonly origins: readonly string[]
  /** The path of a module, or false if nothing is validated. */
  readonly schemas: string | false | undefined
  readonly name: string | undefined
  readonly anonymous: boolean
  readonly insecure: boolean
}

export interface JwtSettings {
  readonly secret: string | undefined
  /** A path or a URL. */
  readonly jwks: string | undefined
  /** The permission of a token that is signed with `secret`, and lacks the claim. */
  readonly defaultRight: 'read' | 'append' | undefined
  /** The requirements for an identity provider's tokens. Without `jwks`, the provider signs with `secret`. */
  readonly provider:
    | {
        readonly issuers: readonly string[] | undefined
        readonly audiences: readonly string[] | undefined
        readonly claim: string | undefined
      }
    | undefined
}

const LOOPBACK = new BlockList()
LOOPBACK.addSubnet('127.0.0.0', 8)
LOOPBACK.addAddress('::1', 'ipv6')

/** Whether a host name or address certainly refers to this machine. */
export function isLoopback(host: string): boolean {
  const family = isIP(host)
  if (family === 0) return host.toLowerCase() === 'localhost'
  return family === 4 ? host.startsWith('127.') : LOOPBACK.check(host, 'ipv6')
}

export const hasOwnTokens = ({ tokens, jwt }: ServeSettings): boolean =>
  (tokens ?? jwt) !== undefined

export function serveOptions(options: unknown = {}): ServeSettings {
  const given = readFields(options, 'options', [
    'host',
    'port',
    'tls',
    'tokens',
    'jwt',
    'origins',
    'schemas',
    'name',
    'anonymous',
    'insecure',
  ])
  const settings: ServeSettings = {
    host: given.host === undefined ? undefined : hostOf(given.host),
    port: integer(given.port ?? DEFAULT_PORT, 'options.port', 0, 65535),
    tls: given.tls === undefined ? undefined : tlsOf(given.tls),
    tokens: given.tokens === undefined ? undefined : pathOf(given.tokens, 'options.tokens'),
    jwt: given.jwt === undefined ? undefined : jwtOf(given.jwt),
    origins: [given.origins ?? []].flat().map(originOf),
    schemas:
      given.schemas === undefined || given.schemas === false
        ? given.schemas
        : moduleOf(given.schemas),
    name: given.name === undefined ? undefined : nameOf(given.name),
    anonymous: boolean(given.anonymous ?? false, 'options.anonymous'),
    insecure: boolean(given.insecure ?? false, 'options.insecure'),
  }
  const { host, tls, anonymous, insecure } = settings
  if (anonymous && hasOwnTokens(settings)) {
    throw invalidArgument(
      'options.anonymous',
      'lets every caller read and append, whatever its token allows: leave it out, or leave out tokens (--tokens) and jwt (--jwt-secret, --jwks)',
    )
  }
  const isProtected = tls !== undefined && !anonymous
  if (host !== undefined && !isLoopback(host) && !isProtected && !insecure) {
    const remedy = anonymous
      ? 'leave out anonymous (--anonymous)'
      : 'set tls (--tls-cert and --tls-key)'
    const problem = `is ${describe(host)}, which other machines may reach: ${remedy}, or set insecure: true (--insecure) if the network protects the store`
    throw invalidArgument('options.host', problem)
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
  const { cert, key, ca } = readFields(value, 'options.tls', ['cert', 'key', 'ca'])
  return {
    cert: pathOf(cert, 'options.tls.cert'),
    key: pathOf(key, 'options.tls.key'),
    ca: ca === undefined ? undefined : pathOf(ca, 'options.tls.ca'),
  }
}

function jwtOf(value: unknown): JwtSettings {
  // A string may be the secret itself, and the next check would quote it.
  if (typeof value === 'string')
    throw invalidArgument('options.jwt', 'must be an object, like { secret: path }')
  const given = readFields(value, 'options.jwt', [
    'secret',
    'jwks',
    'issuer',
    'audience',
    'claim',
    'defaultRight',
  ])
  const secret = given.secret === undefined ? undefined : pathOf(given.secret, 'options.jwt.secret')
  const textOf = (text: unknown, name: keyof typeof given): string => {
    const line = typeof text === 'string' ? plainLine(text) : ''
    if (line !== '') return line
    const problem =
      'must be set to a string: an identity provider needs a key set, an issuer and an audience'
    throw invalidArgument(`options.jwt.${name}`, problem)
  }
  const listOf = (name: 'issuer' | 'audience'): string[] | undefined => {
    if (given[name] === undefined && given.jwks === undefined) return undefined
    const [first, ...rest] = [given[name]].flat()
    return [first, ...rest].map((text) => textOf(text, name))
  }
  const hasProvider = (given.jwks ?? given.issuer ?? given.audience ?? given.claim) !== undefined
  const signsWithSecret = secret !== undefined && given.jwks === undefined
  const defaultRight =
    given.defaultRight === undefined
      ? undefined
      : oneOf(given.defaultRight, 'options.jwt.defaultRight', ['read', 'append'] as const)
  if (defaultRight !== undefined && (secret === undefined || (hasProvider && signsWithSecret))) {
    throw invalidArgument(
      'options.jwt.defaultRight',
      "is for tokens that you sign with a secret of your own, not for an identity provider's: leave it out, and let the provider add the claim",
    )
  }
  if (!hasProvider) {
    if (secret !== undefined) return { secret, jwks: undefined, defaultRight, provider: undefined }
    throw invalidArgument('options.jwt', 'needs secret, or jwks with issuer and audience')
  }
  const jwks = signsWithSecret ? undefined : keySetOf(textOf(given.jwks, 'jwks'))
  const claim = given.claim === undefined ? undefined : textOf(given.claim, 'claim')
  if (claim?.split('.')[0] === 'user_metadata') {
    const problem = 'is in user_metadata, which users can change themselves: use app_metadata'
    throw invalidArgument('options.jwt.claim', problem)
  }
  return {
    secret,
    jwks,
    defaultRight,
    provider: { issuers: listOf('issuer'), audiences: listOf('audience'), claim },
  }
}

export const isKeySetUrl = (source: string): boolean => /^https?:\/\//i.test(source)

function keySetOf(source: string): string {
  if (!isKeySetUrl(source)) return pathOf(source, 'options.jwt.jwks')
  const url = URL.canParse(source) ? new URL(source) : undefined
  const isSafe = url?.protocol === 'https:' || isLoopback(url?.hostname.replace(/[[\]]/g, '') ?? '')
  if (isSafe && url?.username === '' && url.password === '') return url.href
  const problem =
    'must be a file or an https:// URL without a password; http:// is only for loopback'
  throw invalidArgument('options.jwt.jwks', problem)
}

function originOf(value: unknown): string {
  const url = typeof value === 'string' && URL.canParse(value) ? new URL(value) : undefined
  // `url.origin` is 'null' for the schemes of apps and browser extensions.
  const origin = `${url?.protocol}//${url?.host}`
  const isBare = url?.href.replace(/\/$/, '') === origin
  if (isBare && url.protocol !== 'file:' && /^[^*,]+$/.test(url.host)) return origin.toLowerCase()
  throw invalidArgument(
    'options.origins',
    `must name each origin, like 'https://app.example.org', without a path or a wildcard, not ${describe(value)}`,
  )
}

export function moduleOf(value: unknown): string {
  const path = value instanceof URL && value.protocol === 'file:' ? fileURLToPath(value) : value
  if (typeof path !== 'string' || path === '') {
    const problem = `must be the path of a module, or false, not ${describe(value)}: leave it out to apply the schemas that the store was opened with`
    throw invalidArgument('options.schemas', problem)
  }
  if (existsSync(path)) return resolve(path)
  throw invalidArgument('options.schemas', `names ${resolve(path)}, which does not exist`)
}

function nameOf(value: unknown): string {
  if (typeof value === 'string' && value.trim() !== '' && value.length <= MAX_NAME_LENGTH)
    return value
  const problem = `must have 1 to ${MAX_NAME_LENGTH} characters, like 'staging', not ${describe(value)}`
  throw invalidArgument('options.name', problem)
}

/**
 * Resolves the path of a file. The error never quotes the value, which may be the secret itself instead of its path.
 */
function pathOf(value: unknown, argument: string): string {
  if (typeof value !== 'string' || value === '' || /[\n\0]|-----BEGIN/.test(value)) {
    throw invalidArgument(argument, 'must be the path of a file, not its contents')
  }
  return resolve(value)
}

export interface ListenSettings extends ServeSettings {
  /** The generated `admin` token. By default, the server makes a new one. */
  readonly ownToken?: string | undefined
  /** Set only by the command `tetralog serve`. */
  readonly nodeToken?: string | undefined
  /** How long the sign-in link is valid. Set only by the command `tetralog serve`. */
  readonly signInCodeMs?: number | undefined
  /** The port from `vaultPortOf()`, if the server has a vault to ask. */
  readonly vaultPort?: MessagePort | undefined
  /** The port from `schemaPortOf()`, if the server applies its program's schemas. */
  readonly schemaPort?: MessagePort | undefined
  /** Whether the server records that its module's facts have schemas. Set only by the command `tetralog serve`. */
  readonly recordsSchemas?: boolean | undefined
}
