// The access token of each call. No token is kept between calls, because the next call may be another user's.
import { type CodedError, invalidArgument } from '../core/errors/coded-error.js'
import { messageOf } from '../core/errors/describe.js'
import { errorOf } from './errors.js'

export type Token = string | (() => string | PromiseLike<string>) | undefined

/** The claims of a signed token that matter to the server. The others may change with every renewal. */
interface Identity {
  /** Undefined unless the token is a JWT. */
  readonly user?: string
  readonly limits: string
}

/** Spells a claim's patterns in one way. Only for entities does a final star mean a plain prefix. */
function patternsOf(given: unknown, hasPrefixes: boolean): string[] {
  const spell = (one: unknown): string => {
    const { exact, prefix } = Object(one)
    if (typeof exact === 'string' && !exact.endsWith('*')) return JSON.stringify(exact)
    return JSON.stringify(hasPrefixes && prefix !== undefined ? `${prefix}*` : one)
  }
  return [...new Set([given].flat().map(spell))].sort()
}

/** Finds the limits by their shape, because only the server knows the name of their claim. It may be JSON in a string. */
function limitsIn(value: unknown): string[] {
  if (typeof value === 'string' && /^\s*\{/.test(value)) {
    try {
      return limitsIn(JSON.parse(value))
    } catch {
      return []
    }
  }
  if (value !== Object(value)) return []
  const { right, entity, scope } = Object(value)
  const isLimit = right !== undefined && (entity ?? scope) !== undefined
  const own = isLimit ? [JSON.stringify([patternsOf(entity, true), patternsOf(scope, false)])] : []
  return [...own, ...Object.values(value as object).flatMap(limitsIn)]
}

function identityOf(bearer: string): Identity {
  try {
    const payload = bearer.split('.')[1] ?? ''
    const claims = JSON.parse(atob(payload.replace(/-/g, '+').replace(/_/g, '/')))
    return {
      user: JSON.stringify([claims.iss, claims.sub]),
      limits: limitsIn(claims).sort().join(),
    }
  } catch {
    return { limits: '' }
  }
}

/** What the calls of one client share. */
export interface TokenSource {
  readonly token: Token
  /** The identity with which the latest call began. */
  latest?: Identity
  /** How often a call has got no token, or has begun with another identity than the one before it. */
  changes: number
}

const invalidToken = (problem: string): Error => invalidArgument('options.token', problem)

/** Checks a token without quoting it, as the error from `fetch()` would. */
function checked(given: unknown): string {
  const text = given ?? ''
  if (typeof text !== 'string')
    throw invalidToken(`gave a value of type ${typeof text}: pass only the token's string`)
  const token = text.trim()
  if (token === '') throw invalidToken('gave no token: check that a user is signed in')
  if (/^bearer\s/i.test(token)) throw invalidToken("begins with 'Bearer': pass only the token")
  if (/^<(?:!doctype|html)|^<.*<\/\w+>$/is.test(token))
    throw invalidToken('gave HTML: check the address and the status of the request for the token')
  if (/[^!-~]/.test(token)) throw invalidToken('must have only visible ASCII characters')
  return token
}

/** The token of one call, which all its requests and retries use. Creating it asks the token function. */
export class CallToken {
  /** Set once the call has read or may have written. Other limits would now mean other events and idempotency keys. */
  isUsed = false
  readonly #source: TokenSource
  readonly kind: 'read' | 'write' | 'subscription'
  /** The identity of the previous call, which is the fallback if the function fails at first. */
  readonly #before: Identity | undefined
  #identity: Identity | undefined
  #answer: Promise<string | undefined> | undefined
  #changesSeen = 0
  #isRenewed = false

  constructor(source: TokenSource, kind: CallToken['kind']) {
    this.#source = source
    this.kind = kind
    this.#before = source.latest
    // The first request reports a failure.
    this.bearer().catch(() => {})
  }

  get isRenewable(): boolean {
    return typeof this.#source.token === 'function'
  }

  /** Whether the user may have changed since the function was asked, judging by other calls. */
  get isInDoubt(): boolean {
    return this.#changesSeen !== this.#source.changes
  }

  /** Rejects with the function's error as `cause`, or with ERR_INVALID_ARGUMENT if its result is not a token. */
  bearer(): Promise<string | undefined> {
    this.#answer ??= this.#ask()
    return this.#answer
  }

  /** Makes the next request ask the function again. */
  forget(): void {
    this.#answer = undefined
    this.#isRenewed = true
  }

  /** Throws unless the call may continue with this token. */
  accept(bearer: string | undefined): void {
    if (bearer === undefined || !this.isRenewable) return
    const next = identityOf(bearer)
    const own = this.#identity ?? (this.#isRenewed ? this.#before : undefined) ?? next
    const keepsUser = this.kind === 'write' || (this.kind === 'subscription' && this.isUsed)
    const isOtherUser = keepsUser && own.user !== undefined && own.user !== next.user
    if (isOtherUser || (this.isUsed && own.limits !== next.limits)) {
      const detail = `The token function now returns a token of another user, or with other limits: ${this.kind === 'subscription' ? 'discard what this subscription has delivered, and subscribe again' : 'repeat the call if it is still wanted'}.`
      throw errorOf({ code: 'ERR_FORBIDDEN', detail, needed: 'read' })
    }
    this.#identity = next
  }

  async #ask(): Promise<string | undefined> {
    const source = this.#source
    const { token, changes } = source
    if (token === undefined) return undefined
    let given: unknown
    try {
      given = typeof token === 'function' ? await token() : await token
    } catch (cause) {
      throw tokenFailed(messageOf(cause), cause)
    }
    const bearer = checked(given)
    if (!this.isRenewable) return bearer
    const identity = identityOf(bearer)
    // This is probably the body of an error response, rather than another user's token.
    if (
      (this.#identity?.limits || (this.kind === 'subscription' && this.#identity?.user)) &&
      identity.user === undefined
    )
      throw invalidToken('returned a signed token before, but now something else')
    this.#changesSeen = changes
    if (this.#identity === undefined) {
      const { user, limits } = source.latest ?? identity
      if (identity.user !== user || identity.limits !== limits) {
        source.changes++
        this.#changesSeen++
      }
      source.latest = identity
    }
    return bearer
  }
}

export const tokenFailed = (reason: string, cause: unknown): CodedError =>
  errorOf(
    {
      code: 'ERR_FORBIDDEN',
      detail: `The token function failed: ${reason}.`,
      needed: 'read',
      retryable: true,
    },
    cause,
  )
