// Authentication: the permission of a request, from its token, its cookie, or where it comes from.
import type { IncomingHttpHeaders } from 'node:http'
import { isIP } from 'node:net'
import type { Permission } from '../../base/permissions.js'
import { isLoopback, type ServeSettings } from '../../open/serve-options.js'
import { cookieValueOf, type Tokens } from './tokens.js'

/** What identifies a caller. */
export interface Credentials {
  readonly method: string
  readonly headers: IncomingHttpHeaders
  readonly isHttp2: boolean
}

export interface Caller {
  /** The caller's permission. */
  readonly right: Permission | undefined
  /** Why there is no permission, and what to do. */
  readonly reason?: string
  /** Whether a page of another site has made the request. */
  readonly isForeign?: true
}

const SEND = "send 'Authorization: Bearer TOKEN'"
const OF_PROXY = /^(?:forwarded|via|x-real-ip|x-forwarded-.*)$/
/** Names that nobody can register, and so nobody can point at this machine from outside. */
const PRIVATE_NAME = /^[^.]+$|\.(?:local|internal|svc|home\.arpa)$/

export class Access {
  readonly tokens: Tokens
  readonly #settings: ServeSettings
  /** Browsers keep cookies by host, whatever the port, so each store has a name of its own. */
  readonly #cookieName: string

  constructor(tokens: Tokens, settings: ServeSettings, storeId: string) {
    this.tokens = tokens
    this.#settings = settings
    this.#cookieName = `tetralog-${storeId.slice(-12)}`
  }

  callerOf(asking: Credentials): Caller {
    const { headers } = asking
    // No page can send this header to another site, because the server allows nothing by CORS.
    const token = /^bearer(?: +|$)(.*)/i.exec(headers.authorization ?? '')?.[1]
    if (token !== undefined) {
      const right = this.tokens.ofToken(token)
      if (right !== undefined) return { right }
      return nobody('The server does not know the token: use one that it has')
    }
    if (isForeign(asking)) {
      const reason = 'A page of another site has made the request: call from its server instead'
      return { ...nobody(reason), isForeign: true }
    }
    const right = this.#ofCookie(headers.cookie)
    return right === undefined ? this.#withoutToken(asking) : { right }
  }

  /** Returns the header that sets the cookie for a token, or removes it. */
  cookie(token: string | undefined, { headers }: Credentials): string {
    const isSecure = this.#settings.tls !== undefined || headers['x-forwarded-proto'] === 'https'
    const value = token === undefined ? '; Max-Age=0' : cookieValueOf(token)
    return `${this.#cookieName}=${value}; Path=/; HttpOnly; SameSite=Strict${isSecure ? '; Secure' : ''}`
  }

  #ofCookie(header: string | undefined): Permission | undefined {
    const start = `${this.#cookieName}=`
    const pair = header?.split(/; */).find((pair) => pair.startsWith(start))
    return pair === undefined ? undefined : this.tokens.ofCookie(pair.slice(start.length))
  }

  #withoutToken({ headers, isHttp2 }: Credentials): Caller {
    const { tokens, insecure, host: own } = this.#settings
    if (tokens !== undefined) return nobody(`This server needs a token: ${SEND}`)
    if (Object.keys(headers).some((name) => OF_PROXY.test(name))) {
      return nobody(`A request that a proxy has passed on needs a token: ${SEND}`)
    }
    // A site can point its own name at this machine. Its pages then count as ours, and only the name gives them away.
    const name = nameOf(hostOf(headers))
    if (isLoopback(name) || name.endsWith('.localhost')) return { right: 'append' }
    // Browsers speak HTTP/2 only over TLS, where the certificate proves the name.
    const isKnown =
      isHttp2 || isIP(name) !== 0 || PRIVATE_NAME.test(name) || name === own?.toLowerCase()
    if (insecure && isKnown) return { right: 'append' }
    const instead = insecure ? 'its address' : 'localhost'
    return nobody(`Under this Host the server needs a token: call it by ${instead}, or ${SEND}`)
  }
}

const nobody = (reason: string): Caller => ({ right: undefined, reason: `${reason}.` })

function hostOf(headers: IncomingHttpHeaders): string {
  return String(headers[':authority'] ?? headers.host ?? '').toLowerCase()
}

function nameOf(host: string): string {
  return host.replace(/:\d*$/, '').replace(/^\[(.*)\]$/, '$1')
}

/** `SameSite` is not enough: other ports of a host, and its neighbours in a domain, are the same site. */
function isForeign({ method, headers }: Credentials): boolean {
  const site = headers['sec-fetch-site']
  if (site === 'same-origin' || site === 'none') return false
  // A link that somebody follows shows its answer to that person only.
  if (site !== undefined) return method !== 'GET' || headers['sec-fetch-dest'] !== 'document'
  const { origin } = headers
  if (origin === undefined) return false
  const from = /^https?:\/\/(.+)$/.exec(origin.toLowerCase())?.[1]
  return from === undefined || (from !== hostOf(headers) && from !== headers['x-forwarded-host'])
}
