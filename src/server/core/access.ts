// Authentication: finds the permission of a request from its token, its cookie or its client certificate.

import type { IncomingHttpHeaders } from 'node:http'
import { isIP } from 'node:net'
import { invalidArgument } from '../../core/errors/errors.js'
import { dateNow } from '../../core/loop/platform.js'
import type { Permission } from '../../core/permissions.js'
import { hasOwnTokens, isLoopback, type ServeSettings } from '../program/options.js'
import type { Restriction } from './restriction.js'
import type { SignInCode } from './sign-in-code.js'
import type { SignedTokens, TokenVerdict } from './signed-tokens.js'
import { cookieValueOf, SIGNED_TOKEN, type Tokens } from './tokens.js'

/** The parts of a request that identify its caller. */
export interface Credentials {
  readonly method: string
  readonly headers: IncomingHttpHeaders
  readonly isHttp2: boolean
}

export interface Caller {
  /** The caller's permission, or undefined if it is not authenticated. */
  readonly right: Permission | undefined
  /** The name or subject of its token. */
  readonly tokenName?: string
  /** Set if its token is limited to some events. */
  readonly restriction?: Restriction | undefined
  /** When its token expires, in milliseconds since 1970. */
  readonly expiresAt?: number
  /** Why the caller has no permission, or why its cookie was ignored, and what to do about it. */
  readonly reason?: string
  /** Set if the reason is that its token has expired, so that a new one may work. */
  readonly isTokenExpired?: true
  /** Set for a cross-site request from a browser. */
  readonly isForeign?: true
}

const SEND = "send 'Authorization: Bearer TOKEN'"
const NEEDS_TOKEN = `This server needs a token: ${SEND}, or pass { token } to connect()`
const FIND_TOKEN =
  "serve() returns one as token, and 'tetralog token DIR' prints it. For clients that cannot send any, start the server with anonymous: true (--anonymous)"
const UNKNOWN_COOKIE =
  'The server no longer knows the token of this session. It was removed, or it lasted only until the server stopped, as that of a sign-in link does: sign in again.'
/** Browsers silently drop larger cookies. */
const MAX_COOKIE_LENGTH = 4000
const PROXY_HEADER = /^(?:forwarded|via|x-real-ip|x-forwarded-.*)$/
/** Host names that cannot be registered publicly, so an outsider cannot point them at this machine. */
const PRIVATE_NAME = /^[^.]+$|\.(?:local|internal|svc|home\.arpa)$/

export class Access {
  readonly #tokens: Tokens
  readonly #signed: SignedTokens | undefined
  readonly #code: SignInCode
  readonly #settings: ServeSettings
  /** Browsers share cookies between the ports of a host, so each store uses its own cookie name. */
  readonly #cookieName: string

  constructor(
    tokens: Tokens,
    signed: SignedTokens | undefined,
    code: SignInCode,
    settings: ServeSettings,
    storeId: string,
  ) {
    this.#tokens = tokens
    this.#signed = signed
    this.#code = code
    this.#settings = settings
    this.#cookieName = `tetralog-${storeId.slice(-12)}`
  }

  get #needsToken(): boolean {
    const { anonymous, tls } = this.#settings
    return hasOwnTokens(this.#settings) || (!anonymous && tls?.ca === undefined)
  }

  /** Returns a token that lasts until the server stops for the code of the sign-in link, but only once. */
  redeem(code: string): string | undefined {
    return this.#code.redeem(code) ? this.#tokens.ofLink : undefined
  }

  /** Identifies the caller synchronously. Returns undefined for a signed token that needs `verify()` first. */
  callerOf(credentials: Credentials): Caller | undefined {
    // A browser never adds this header by itself, so a page of another site can send only a token that it has.
    const token = bearerOf(credentials) ?? this.#passwordOf(credentials)
    if (token !== undefined) return this.#ofToken(token)
    if (isForeign(credentials)) {
      const instead = this.#settings.origins.includes(
        credentials.headers.origin?.toLowerCase() ?? '',
      )
        ? SEND
        : 'call from its server instead'
      return {
        ...unauthenticated(`A page of another site made the request: ${instead}`),
        isForeign: true,
      }
    }
    const cookie = this.#cookieOf(credentials)
    if (cookie === undefined) return this.#withoutToken(credentials)
    if (this.#isSigned(cookie)) return this.#ofToken(cookie)
    return (
      this.#tokens.ofCookie(cookie) ?? {
        ...this.#withoutToken(credentials),
        reason: UNKNOWN_COOKIE,
      }
    )
  }

  /** Whether the request has a token or a cookie, valid or not. */
  hasToken(credentials: Credentials): boolean {
    return (bearerOf(credentials) ?? this.#cookieOf(credentials)) !== undefined
  }

  /** `mayFetch` allows asking the identity provider for an unknown key. It rejects if the provider does not answer. */
  verify(credentials: Credentials, mayFetch = true): Promise<Caller> {
    const token =
      bearerOf(credentials) ?? this.#passwordOf(credentials) ?? this.#cookieOf(credentials)
    return this.verifyToken(token ?? '', mayFetch)
  }

  async verifyToken(token: string, mayFetch = true): Promise<Caller> {
    return (
      this.#ofToken(token) ??
      this.#ofVerdict(await (this.#signed as SignedTokens).verify(token, mayFetch))
    )
  }

  /** Returns the header that sets the cookie for a token, or removes it. */
  cookie(token: string | undefined, { headers }: Credentials): string {
    const isSecure = this.#settings.tls !== undefined || headers['x-forwarded-proto'] === 'https'
    const value = token === undefined ? '; Max-Age=0' : this.#cookieFor(token)
    return `${this.#cookieName}=${value}; Path=/; HttpOnly; SameSite=Strict${isSecure ? '; Secure' : ''}`
  }

  /** The server keeps no list of signed tokens, so their cookie is the token itself. */
  #cookieFor(token: string): string {
    if (this.#tokens.ofToken(token) !== undefined) return cookieValueOf(token)
    if (token.length <= MAX_COOKIE_LENGTH) return token
    throw invalidArgument('body.token', `is too long for a cookie: ${SEND} instead`)
  }

  /**
   * KurrentDB's clients send a token as the password of Basic authentication. It is accepted only over gRPC, because browsers
   * add that header automatically. A server that needs no token ignores unknown passwords, such as the `changeit` of many
   * connection strings.
   */
  #passwordOf(credentials: Credentials): string | undefined {
    const isGrpc =
      credentials.isHttp2 && credentials.headers['content-type']?.startsWith('application/grpc')
    const password =
      isGrpc && !isForeign(credentials) ? basicOf(credentials.headers)?.password : undefined
    if (password === undefined) return undefined
    return this.#needsToken || this.#tokens.ofToken(password) !== undefined ? password : undefined
  }

  #cookieOf({ headers }: Credentials): string | undefined {
    const start = `${this.#cookieName}=`
    return headers.cookie
      ?.split(/; */)
      .find((pair) => pair.startsWith(start))
      ?.slice(start.length)
  }

  #isSigned(token: string): boolean {
    return this.#signed !== undefined && SIGNED_TOKEN.test(token)
  }

  #ofToken(token: string): Caller | undefined {
    const cached = this.#signed?.cached(token)
    if (cached !== undefined) return this.#ofVerdict(cached)
    const known = this.#tokens.ofToken(token)
    if (known !== undefined) return known
    if (this.#isSigned(token)) return undefined
    return unauthenticated('The server does not know the token: use one that it has')
  }

  #ofVerdict(verdict: TokenVerdict): Caller {
    if (typeof verdict === 'string')
      return unauthenticated(`The signed token is refused: ${verdict}`)
    if ('hasExpired' in verdict || verdict.expiresAt <= dateNow()) return EXPIRED
    if (verdict.jti !== undefined && this.#tokens.revoked.has(verdict.jti))
      return unauthenticated('The token is revoked: get a new one')
    return verdict
  }

  #withoutToken({ headers, isHttp2 }: Credentials): Caller {
    const { tls, insecure, host: own } = this.#settings
    if (hasOwnTokens(this.#settings)) return unauthenticated(NEEDS_TOKEN)
    if (this.#needsToken) return unauthenticated(`${NEEDS_TOKEN}. ${FIND_TOKEN}`)
    if (Object.keys(headers).some((name) => PROXY_HEADER.test(name))) {
      return unauthenticated(`A request that came through a proxy needs a token: ${SEND}`)
    }
    // The TLS handshake has checked the client's certificate.
    if (tls?.ca !== undefined) return { right: 'append' }
    // With DNS rebinding, a site points its own name at this machine. Its pages then look same-origin, and only the Host header
    // reveals them.
    const name = nameOf(hostOf(headers))
    if (isLoopback(name) || name.endsWith('.localhost')) return { right: 'append' }
    // Browsers speak HTTP/2 only over TLS, where the certificate proves the name.
    const isKnown =
      isHttp2 || isIP(name) !== 0 || PRIVATE_NAME.test(name) || name === own?.toLowerCase()
    if (insecure && isKnown) return { right: 'append' }
    const instead = insecure ? 'its address' : 'localhost'
    return unauthenticated(
      `Under this Host the server needs a token: call it by ${instead}, or ${SEND}`,
    )
  }
}

const unauthenticated = (reason: string): Caller => ({
  right: undefined,
  reason: reason.endsWith('?') ? reason : `${reason}.`,
})

export const EXPIRED: Caller = {
  ...unauthenticated('The token has expired: get a new one'),
  isTokenExpired: true,
}

const bearerOf = ({ headers }: Credentials): string | undefined =>
  /^bearer(?: +|$)(.*)/i.exec(headers.authorization ?? '')?.[1]

export function basicOf(
  headers: IncomingHttpHeaders,
): { user: string; password: string } | undefined {
  const encoded = /^basic +(.*)/i.exec(headers.authorization ?? '')?.[1]
  if (encoded === undefined) return undefined
  const [user = '', ...rest] = Buffer.from(encoded, 'base64').toString().split(':')
  return { user, password: rest.join(':') }
}

function hostOf(headers: IncomingHttpHeaders): string {
  return String(headers[':authority'] ?? headers.host ?? '').toLowerCase()
}

function nameOf(host: string): string {
  return host.replace(/:\d*$/, '').replace(/^\[(.*)\]$/, '$1')
}

/**
 * Detects a cross-origin request. `SameSite` is not enough, because it treats other ports and sibling subdomains as the same
 * site.
 */
function isForeign({ method, headers }: Credentials): boolean {
  const site = headers['sec-fetch-site']
  if (site === 'same-origin' || site === 'none') return false
  // Following a link is harmless, because only the user sees the response, not the linking page.
  if (site !== undefined) return method !== 'GET' || headers['sec-fetch-dest'] !== 'document'
  const { origin } = headers
  if (origin === undefined) return false
  const from = /^https?:\/\/(.+)$/.exec(origin.toLowerCase())?.[1]
  return from === undefined || (from !== hostOf(headers) && from !== headers['x-forwarded-host'])
}
