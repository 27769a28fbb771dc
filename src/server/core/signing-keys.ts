// The keys that verify signed tokens: a shared secret, and the public keys of an identity provider (JWKS).

import { createPublicKey, type webcrypto } from 'node:crypto'
import type { JSONWebKeySet, JWK } from 'jose'
import { decodedText, NOT_TEXT } from '../../core/codec/decoding.js'
import { isRecord } from '../../core/errors/describe.js'
import { hasCode, invalidArgument } from '../../core/errors/errors.js'
import type { Conditions } from '../../core/health/conditions.js'
import { clearTimeout, now, parseJson, pause, setTimeout } from '../../core/loop/platform.js'
import { plainText } from '../../files/plain-text.js'
import { isKeySetUrl } from '../program/options.js'
import type { Limits } from './limits.js'
import { fileProblem } from './watched-files.js'

/** What RFC 7518 asks for. Anybody who has one token can try to guess a shorter secret, without asking the server. */
const MIN_SECRET_BYTES = 32
const MAX_KEY_SET_BYTES = 1 << 20

/**
 * Returns the secret in a file, without the trailing white space that an editor may have added. An issuer that reads the same
 * file may keep that white space, so the variant with it is returned as a second secret.
 */
export function secretsIn(text: string, path: string): [Uint8Array, ...Uint8Array[]] {
  const secret = Buffer.from(plainText(text).trimEnd())
  const asSaved = Buffer.from(text.replace(/[\r\n]+$/, ''))
  const refuse = (problem: string): Error =>
    invalidArgument('options.jwt.secret', `names ${path}, which ${problem}: ${MAKE_SECRET}`)
  if (secret.length < MIN_SECRET_BYTES) throw refuse(`has fewer than ${MIN_SECRET_BYTES} bytes`)
  // With a public key as the secret, anybody could sign.
  if (/-----BEGIN|"kty"/.test(text)) throw refuse('has a key or certificate, not a shared secret')
  return secret.equals(asSaved) ? [secret] : [secret, asSaved]
}

const MAKE_SECRET = "'openssl rand -hex 32' makes a good one"

/** Parses a key set, and reports a key that cannot be used. Its errors never quote the text, which may be a private key. */
export function keySetIn(text: string, source: string, conditions: Conditions): JSONWebKeySet {
  const refuse = (problem: string): Error =>
    invalidArgument('options.jwt.jwks', `names ${source}, which ${problem}`)
  let keys: JSONWebKeySet['keys'] | undefined
  try {
    keys = (parseJson(plainText(text)) as JSONWebKeySet).keys
  } catch {
    // Refused below.
  }
  // A provider may withdraw its last key.
  const fewest = isKeySetUrl(source) ? 0 : 1
  if (!Array.isArray(keys) || keys.length < fewest || !keys.every(isRecord))
    throw refuse(`is not a key set like {"keys":[{"kty":"RSA",…}]}: pass the provider's jwks_uri`)
  if (keys.some((key) => 'd' in key)) throw refuse('has a private key: include only public keys')
  const forSigning = keys.filter(({ use }) => use !== 'enc')
  const usable = forSigning.filter((key) => problemOf(key) === undefined)
  const wrong = forSigning.find((key) => !usable.includes(key))
  const problem = wrong && `key number ${keys.indexOf(wrong) + 1} ${problemOf(wrong)}`
  if (usable.length < fewest)
    throw refuse(`has no key that verifies tokens: ${problem ?? 'all are for encryption'}`)
  if (problem === undefined) conditions.end(source)
  else
    conditions.raise(
      source,
      fileProblem(`In ${source}, ${problem}. Tokens that it signs are refused.`),
    )
  return { keys: usable }
}

const ALGORITHMS: Readonly<Record<string, RegExp>> = {
  RSA: /^[RP]S(?:256|384|512)$/,
  'EC P-256': /^ES256$/,
  'EC P-384': /^ES384$/,
  'EC P-521': /^ES512$/,
  'OKP Ed25519': /^Ed(?:DSA|25519)$/,
}
const MIN_RSA_BITS = 2048

/** Returns why a key cannot verify tokens. `jose` would skip such a key silently. */
function problemOf(key: JWK): string | undefined {
  const { kty, crv, alg, use = 'sig', key_ops: operations = ['verify'] } = key
  const algorithms = ALGORITHMS[kty === 'RSA' ? kty : `${kty} ${crv}`]
  if (algorithms === undefined)
    return `has an unknown "kty" or "crv": there are ${Object.keys(ALGORITHMS).join(', ')}`
  if (alg !== undefined && !algorithms.test(alg))
    return 'has an "alg" that is not for signing with it'
  if (use !== 'sig' || !Array.isArray(operations) || !operations.includes('verify'))
    return 'has a "use" or "key_ops" that does not allow verifying'
  try {
    const { asymmetricKeyDetails } = createPublicKey({
      key: key as webcrypto.JsonWebKey,
      format: 'jwk',
    })
    const bits = asymmetricKeyDetails?.modulusLength ?? MIN_RSA_BITS
    return bits < MIN_RSA_BITS ? `has fewer than ${MIN_RSA_BITS} bits` : undefined
  } catch {
    return 'is incomplete or malformed'
  }
}

/** Fetches a provider's key set, regularly and on demand. While that fails, the keys from before stay in use. */
export class KeySetFetcher {
  readonly #url: string
  readonly #limits: Limits
  readonly #conditions: Conditions
  readonly #take: (text: string) => void
  readonly #stop = new AbortController()
  #timer: NodeJS.Timeout | undefined
  #fetching: Promise<boolean> | undefined
  #endedAt = Number.NEGATIVE_INFINITY
  #text: string | undefined
  #waiting = 0
  /** Whether a request has already been sent. Its response may lack a key that was published since. */
  isDownloading = false

  /** `take` gets each text that differs from the last one, and throws if it is invalid. */
  constructor(url: string, limits: Limits, conditions: Conditions, take: (text: string) => void) {
    this.#url = url
    this.#limits = limits
    this.#conditions = conditions
    this.#take = take
  }

  /** Resolves with whether the provider has answered. Callers share a request, so made-up tokens cannot flood the provider. */
  async refresh(): Promise<boolean> {
    // Leave half of the anonymous slots free, because tokens with known keys need one while they are verified.
    if (++this.#waiting > this.#limits.anonymous / 2) return false
    this.#fetching ??= this.#fetch().finally(() => {
      this.#fetching = undefined
      this.#waiting = 0
      this.isDownloading = false
      this.#endedAt = now()
      clearTimeout(this.#timer)
      if (!this.#stop.signal.aborted)
        this.#timer = setTimeout(() => this.refresh(), this.#limits.keySetMaxAgeMs).unref()
    })
    return await this.#fetching
  }

  close(): void {
    this.#stop.abort()
    clearTimeout(this.#timer)
  }

  async #fetch(): Promise<boolean> {
    const { keySetCooldownMs, keySetTimeoutMs } = this.#limits
    await pause(Math.max(this.#endedAt + keySetCooldownMs - now(), 0))
    this.isDownloading = true
    const request = new AbortController()
    const abort = (): void => request.abort(new Error(`no answer within ${keySetTimeoutMs} ms`))
    const timeout = setTimeout(abort, keySetTimeoutMs)
    const { signal: stopped } = this.#stop
    stopped.addEventListener('abort', abort)
    try {
      stopped.throwIfAborted()
      const text = await download(this.#url, request.signal)
      if (text !== this.#text) this.#take(text)
      this.#text = text
      this.#conditions.end(this)
      return true
    } catch (error) {
      const { message } = ((error as Error).cause ?? error) as Error
      const problem = `The keys at ${this.#url} cannot be fetched (${message}). The server keeps using those that it has, and tries again.`
      if (!stopped.aborted) this.#conditions.raise(this, fileProblem(problem))
      return false
    } finally {
      clearTimeout(timeout)
      stopped.removeEventListener('abort', abort)
      request.abort()
    }
  }
}

async function download(url: string, signal: AbortSignal): Promise<string> {
  // A redirect could lead from https to http.
  const { status, body } = await fetch(url, { signal, redirect: 'manual' })
  if (status !== 200 || body === null) throw new Error(`status ${status}`)
  const chunks: Uint8Array[] = []
  let length = 0
  for await (const chunk of body) {
    length += chunk.length
    if (length > MAX_KEY_SET_BYTES) throw new Error(`more than ${MAX_KEY_SET_BYTES} bytes`)
    chunks.push(chunk)
  }
  return decodedText(Buffer.concat(chunks), 'the response')
}

/** Rethrows the error of reading a secret's file without its path, which may be the secret itself. */
export function hidePath(error: unknown): never {
  if (hasCode(error, 'ERR_INVALID_ARGUMENT')) {
    const { argument } = error as { argument?: string }
    if (argument === 'options.jwt.secret') throw error
    // The file was read but is not text, so its path is no secret.
    throw invalidArgument(
      'options.jwt.secret',
      `names ${argument}, which ${NOT_TEXT}. A secret cannot be raw bytes: ${MAKE_SECRET}`,
    )
  }
  throw invalidArgument(
    'options.jwt.secret',
    'must be the path of a readable file that has the secret',
  )
}
