// Static tokens: those in the token file, the generated token, and the token that cluster nodes share.

import { hash } from 'node:crypto'
import { invalidArgument } from '../../core/errors/errors.js'
import type { Conditions } from '../../core/health/conditions.js'
import { PERMISSIONS, type Permission } from '../../core/permissions.js'
import { newToken } from './generated-token.js'
import { comparableId, idsIn } from './revocations.js'
import { fileProblem, readTexts, watchTexts } from './watched-files.js'

export const TOKEN = /^[\w.~+/=-]{16,512}$/
/** The form of a JWT. Its first part is a JSON object in base64. */
export const SIGNED_TOKEN = /^e[\w-]{15,}\.[\w-]+\.[\w-]*$/

/**
 * Matches one word of a name such as `billing-k8s-eu1`, with at most a short number in it. Random tokens do not look like that.
 */
const WORD = /^(?:[A-Z]+|[A-Z]?[a-z]*)(?:\d{1,4}[a-z]*)?$/
const looksLikeName = (token: string): boolean =>
  token.split(/[._/-]|(?<=[a-z]{3})(?=[A-Z][a-z]{2})/).every((word) => WORD.test(word))

/**
 * Matches an attempt to limit a token, such as `entity=acme/*`. It would have no effect, and only become part of the token's
 * name.
 */
const LIMIT = /^--(?:entity|scope|expires)|^(?:entity|scope|exp|expires)=|[/:-]\*["']?$/i

export const MAX_NAME_LENGTH = 256

/** Readers of the store see this name, so one that may hold a secret is not used. */
function nameOf(words: readonly string[], token: string, location: string): string {
  const name = words.join(' ').replace(/^# ?/, '')
  const mayBeSecret =
    name.includes(token) || words.some((word) => TOKEN.test(word) && !looksLikeName(word))
  return name === '' || mayBeSecret ? `token in ${location}` : name.slice(0, MAX_NAME_LENGTH)
}

const digest = (text: string): string => hash('sha256', text, 'base64url')

/**
 * Returns the value that a cookie holds in place of a token. It is valid as long as the token is, on every server that has the
 * token.
 */
export const cookieValueOf = (token: string): string => digest(`cookie ${token}`)

interface KnownToken {
  readonly right: Permission
  readonly tokenName: string
}

export class Tokens {
  /** The `admin` token that the server has generated. */
  readonly own: string
  /** The `admin` token behind the sign-in link's cookie. Unlike `own`, it is never shown or kept, so it ends with the server. */
  readonly ofLink = newToken()
  /** Keyed by a hash of the cookie value, so that the timing of a lookup reveals nothing about a token. */
  #known = new Map<string, KnownToken>()
  /** The ids (`jti`) of the signed tokens that are revoked. */
  revoked: ReadonlySet<string> = new Set()

  /** `ofNodes` is the cluster's token. It has the `admin` permission until a token file is loaded, which then decides. */
  constructor(own: string, ofNodes: string | undefined) {
    this.own = own
    this.#take(ofNodes === undefined ? [] : [[ofNodes, 'admin']])
  }

  ofToken(token: string): KnownToken | undefined {
    return this.ofCookie(cookieValueOf(token))
  }

  ofCookie(value: string): KnownToken | undefined {
    return this.#known.get(digest(value))
  }

  /** Loads a token file, now and whenever it changes. Returns a function that stops watching it. */
  async follow(
    path: string,
    pollMs: number,
    takesSigned: boolean,
    conditions: Conditions,
    onChange: () => void,
  ): Promise<() => void> {
    const texts = await readTexts([path])
    const { entries, names, revoked, mistakes, doubts } = entriesOf(texts.join(), takesSigned)
    if (mistakes.length > 0) {
      throw invalidArgument('options.tokens', `names ${path}, where ${mistakes[0]}`)
    }
    const report = (problem: string | undefined): void => {
      if (problem === undefined) conditions.end(this)
      else conditions.raise(this, fileProblem(`In ${path}, ${problem}.`))
    }
    this.#take(entries, names)
    this.revoked = revoked
    report(doubts[0])
    return watchTexts('token file', [path], texts, pollMs, conditions, (changed) => {
      // Apply the valid lines despite mistakes. Otherwise a typo would keep alive a token that was removed in the same edit.
      const { entries, names, revoked, mistakes, doubts } = entriesOf(changed.join(), takesSigned)
      this.#take(entries, names)
      this.revoked = revoked
      onChange()
      report(mistakes.length > 0 ? `${mistakes[0]}. Such lines do not count` : doubts[0])
    })
  }

  #take(
    entries: Iterable<readonly [token: string, right: Permission]>,
    names?: ReadonlyMap<string, string>,
  ): void {
    this.#known = new Map()
    const add = (token: string, right: Permission, tokenName: string) =>
      this.#known.set(digest(cookieValueOf(token)), { right, tokenName })
    for (const [token, right] of entries) add(token, right, names?.get(token) ?? 'node token')
    add(this.own, 'admin', 'startup token')
    add(this.ofLink, 'admin', 'sign-in link')
  }
}

/**
 * Parses a token file. `mistakes` describes invalid lines, and `doubts` lines that are applied but look wrong. Neither quotes
 * the file, because any word may be a secret.
 */
export function entriesOf(
  text: string,
  takesSigned = false,
): {
  revoked: Set<string>
  entries: Map<string, Permission>
  names: Map<string, string>
  mistakes: string[]
  doubts: string[]
} {
  const entries = new Map<string, Permission>()
  const names = new Map<string, string>()
  const revoked = new Set<string>()
  const revocations = new Map<string, readonly string[]>()
  const mistakes: string[] = []
  const doubts: string[] = []
  for (const [index, line] of text.split('\n').entries()) {
    const [word = '', gap = '', token = '', name] = line.trim().split(/(\s+)/)
    if (word === '' || word.startsWith('#')) continue
    const right = PERMISSIONS.find((right) => right === word)
    const location = `line ${index + 1}`
    const label = line.trim().split(/\s+/).slice(2)
    // `echo revoked … >> tokens` continues a last line that lacks its line break.
    if (/.revoked\s+\S/.test(line.trim().replace(/\s#.*/, '')))
      doubts.push(`${location} seems to run into a line with 'revoked': put a line break before it`)
    // `echo "admin $TOKEN deployment-pipeline"` with an empty variable leaves only the name, which anybody can guess.
    const lacksToken = (name === undefined || gap.length > 1) && looksLikeName(token)
    if (word === 'revoked') {
      const ids = idsIn(line.trim().slice(word.length))
      if (ids.length === 0 || ids.some((id) => SIGNED_TOKEN.test(id)))
        mistakes.push(`${location} must have the id (jti) of a signed token after 'revoked'`)
      for (const id of ids) revoked.add(id)
      revocations.set(location, ids)
    } else if (right === undefined) {
      mistakes.push(`${location} must begin with read, append or admin, as in 'append TOKEN shop'`)
    } else if (!TOKEN.test(token)) {
      mistakes.push(
        `${location} must have a token of 16 to 512 letters, digits or ._~+/=- after the permission: 'openssl rand -hex 24' makes one`,
      )
    } else if (entries.has(token)) {
      mistakes.push(`${location} has the token of an earlier line`)
      // Keep the lower of the two permissions, because the line may be meant to take one away.
      const rights = [right, entries.get(token)]
      entries.set(token, PERMISSIONS.find((one) => rights.includes(one)) ?? right)
    } else if (!label[0]?.startsWith('#') && label.some((one) => LIMIT.test(one))) {
      mistakes.push(
        `${location} seems to limit its token, but tokens of this file cover the whole store and do not expire: make a signed one with 'tetralog token'`,
      )
    } else if (lacksToken) {
      mistakes.push(
        `${location} seems to have a name but no token, as after an empty variable: put a token from 'openssl rand -hex 24' before the name`,
      )
    } else {
      entries.set(token, right)
      names.set(token, nameOf(label, token, location))
    }
  }
  const listed = new Set([...entries.keys()].map(comparableId))
  for (const [location, ids] of takesSigned ? [] : revocations) {
    if (!ids.some((id) => listed.has(id)))
      doubts.push(`${location} revokes nothing, because the server accepts no signed tokens`)
  }
  for (const token of entries.keys()) if (revoked.has(comparableId(token))) entries.delete(token)
  if (entries.size === 0 && !takesSigned) {
    doubts.push("there is no token, so callers are refused: add a line like 'append TOKEN shop'")
  }
  return { entries, names, revoked, mistakes, doubts }
}
