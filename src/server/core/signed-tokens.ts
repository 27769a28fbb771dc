// Verifies signed tokens (JWT). Only a server that accepts them loads this file, and with it `jose`.

import { hash } from 'node:crypto'
import {
  createLocalJWKSet,
  decodeProtectedHeader,
  errors,
  type JWTPayload,
  type JWTVerifyGetKey,
  jwtVerify,
} from 'jose'
import { describe } from '../../core/errors/describe.js'
import type { Conditions } from '../../core/health/conditions.js'
import { stringifyJson } from '../../core/loop/platform.js'
import { isKeySetUrl, type JwtSettings } from '../program/options.js'
import { CLAIM, type Claim, claimIn, requiredClaimIn } from './claim.js'
import type { Limits } from './limits.js'
import { HttpError } from './problem-details.js'
import { comparableId } from './revocations.js'
import { hidePath, KeySetFetcher, keySetIn, secretsIn } from './signing-keys.js'
import { MAX_NAME_LENGTH } from './tokens.js'
import { readTexts, watchTexts } from './watched-files.js'

const MAX_CACHED_TOKENS = 20_000
/** Seconds by which the issuer's clock may be ahead. `Access` checks the expiry, without this tolerance. */
const CLOCK_TOLERANCE = 30

export interface VerifiedToken extends Claim {
  /** In milliseconds since 1970. */
  readonly expiresAt: number
  readonly jti: string | undefined
  readonly tokenName: string
}

/** A verified token, or the reason why it was refused. */
export type TokenVerdict = VerifiedToken | string | { readonly hasExpired: true }

export class SignedTokens {
  readonly #settings: JwtSettings
  #secrets: readonly Uint8Array[] = []
  #keySet: JWTVerifyGetKey | undefined
  #fetcher: KeySetFetcher | undefined
  /** Keyed by a hash of the token. The cache is replaced whenever the keys change. */
  #cache = new Map<string, VerifiedToken>()
  readonly #watches: (() => void)[] = []

  constructor(settings: JwtSettings) {
    this.#settings = settings
  }

  /** Reads the keys, now and whenever they change. A provider that is unavailable does not keep the server from starting. */
  async follow(limits: Limits, conditions: Conditions, onChange: () => void): Promise<void> {
    const { secret, jwks } = this.#settings
    const asSaved = (text: string): string => text
    const load = async (source: string, use: (text: string) => void): Promise<void> => {
      const take = (text: string): void => {
        use(text)
        this.#cache = new Map()
        onChange()
      }
      if (isKeySetUrl(source)) {
        this.#fetcher = new KeySetFetcher(source, limits, conditions, take)
        void this.#fetcher.refresh()
        return
      }
      const texts = await readTexts([source], asSaved)
      take(texts.join())
      const takeAll = (all: string[]): void => take(all.join())
      this.#watches.push(
        watchTexts('JWT key file', [source], texts, limits.pollMs, conditions, takeAll, asSaved),
      )
    }
    if (secret !== undefined) {
      await load(secret, (text) => {
        this.#secrets = secretsIn(text, secret)
      }).catch(hidePath)
    }
    if (jwks !== undefined) {
      await load(jwks, (text) => {
        this.#keySet = createLocalJWKSet(keySetIn(text, jwks, conditions))
      })
    }
  }

  close(): void {
    for (const stop of this.#watches.splice(0)) stop()
    this.#fetcher?.close()
  }

  /** Returns a token that was verified with the present keys. It may have expired since. */
  cached(token: string): VerifiedToken | undefined {
    return this.#cache.get(digest(token))
  }

  /** Rejects if the token's key is unknown, and the provider cannot be asked for it. */
  async verify(token: string, mayFetch = true): Promise<TokenVerdict> {
    const cache = this.#cache
    let verified: VerifiedToken
    try {
      const payload = await this.#payloadOf(token)
      // Entra ID calls the id `uti`.
      const { exp = 0, uti, jti = uti, sub } = payload
      if (exp >= 1e12 && exp < 1e13) return 'its "exp" is in milliseconds, but must be in seconds'
      const tokenName = String(sub || 'signed token without a subject').slice(0, MAX_NAME_LENGTH)
      const id = jti === undefined ? undefined : comparableId(String(jti))
      verified = { ...this.#claimOf(token, payload), expiresAt: exp * 1000, jti: id, tokenName }
    } catch (error) {
      if (error instanceof errors.JWTExpired) return { hasExpired: true }
      if (!mayFetch || !(error instanceof UnknownKey) || this.#fetcher === undefined)
        return (error as Error).message.replace(/\.$/, '')
      const { isDownloading } = this.#fetcher
      if (await this.#fetcher.refresh()) return this.verify(token, isDownloading)
      const detail =
        "The server does not know the token's key, and cannot fetch the keys of the identity provider: try again later."
      throw new HttpError(503, 'ERR_UNREACHABLE', detail)
    }
    if (cache !== this.#cache) return this.verify(token, mayFetch)
    if (cache.size >= MAX_CACHED_TOKENS) cache.delete(cache.keys().next().value as string)
    cache.set(digest(token), verified)
    return verified
  }

  /** Throws unless a token with a valid signature is meant for this server. */
  #claimOf(token: string, payload: JWTPayload): Claim {
    const { provider, jwks, defaultRight } = this.#settings
    const { iss, client_id: client, aud = client } = payload
    const hasIssuer = provider?.issuers?.includes(iss as string)
    // If there is a key set too, the secret is for the operator's own tokens. A provider may also use it while it migrates to
    // public keys.
    const hasSecret = jwks !== undefined && decodeProtectedHeader(token).alg === 'HS256'
    // `defaultRight` is for the operator's tokens, so a provider's token must not pass as one because of a misspelt issuer.
    const isDoubtful = provider?.claim !== undefined && iss !== undefined && !(CLAIM in payload)
    const isOwn = hasSecret && !hasIssuer && !isDoubtful
    if (provider === undefined || isOwn) return claimIn(payload, defaultRight, provider?.claim)
    if (hasIssuer === false)
      throw new Error(`its "iss" is ${describe(iss)}, which is not an issuer of this server`)
    if (provider.audiences?.some((one) => [aud].flat().includes(one)) === false)
      throw new Error(`its "aud" is ${stringifyJson(aud)}, which is not an audience of this server`)
    return requiredClaimIn(payload, provider.claim)
  }

  /** Verifies the signature and the times. */
  async #payloadOf(token: string): Promise<JWTPayload> {
    const { alg } = decodeProtectedHeader(token)
    const options = { clockTolerance: CLOCK_TOLERANCE, requiredClaims: ['exp'] }
    const unlessWrongKey = (error: unknown): undefined => {
      if (!isWrongKey(error)) throw error
    }
    if (alg === 'HS256' && this.#secrets.length > 0) {
      const ofSecret = { ...options, algorithms: [alg], requiredClaims: ['exp', 'sub'] }
      for (const secret of this.#secrets) {
        const verified = await jwtVerify(token, secret, ofSecret).catch(unlessWrongKey)
        if (verified !== undefined) return verified.payload
      }
      throw new errors.JWSSignatureVerificationFailed()
    }
    if (this.#settings.jwks === undefined || !/^(?:RS|PS|ES|Ed)/.test(String(alg)))
      throw new Error('the server does not accept its algorithm')
    if (this.#keySet === undefined) throw new UnknownKey()
    try {
      return (await jwtVerify(token, this.#keySet, options)).payload
    } catch (error) {
      // A token without `kid` fits several keys while they rotate.
      if (!(error instanceof errors.JWKSMultipleMatchingKeys)) unlessWrongKey(error)
      else {
        for await (const key of error) {
          const verified = await jwtVerify(token, key, options).catch(unlessWrongKey)
          if (verified !== undefined) return verified.payload
        }
      }
      const isNamedKey =
        error instanceof errors.JWSSignatureVerificationFailed &&
        'kid' in decodeProtectedHeader(token)
      throw isNamedKey ? error : new UnknownKey()
    }
  }
}

class UnknownKey extends Error {
  override readonly message = 'no key of the identity provider has signed it'
}

const isWrongKey = (error: unknown): boolean =>
  error instanceof errors.JWKSNoMatchingKey ||
  error instanceof errors.JWSSignatureVerificationFailed

const digest = (token: string): string => hash('sha256', token, 'base64url')
