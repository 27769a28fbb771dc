// The tokens that a server knows.
import { hash, randomBytes } from 'node:crypto'
import { invalidArgument } from '../engine/errors.js'
import { RIGHTS, type Right } from './rights.js'
import { readTexts, warn, watchTexts } from './watched-files.js'

export const TOKEN = /^[\w.~+/=-]{16,512}$/

const digest = (text: string): string => hash('sha256', text, 'base64url')

/** Gives what a cookie has in the place of a token. It holds as long as the token, in every process that knows that. */
export const cookieValueOf = (token: string): string => digest(`cookie ${token}`)

export class Tokens {
  /** The token for `admin` that is made at the start. */
  readonly own = randomBytes(24).toString('base64url')
  /** By a digest of the cookie's value, so that the time of a search says nothing of a secret. */
  #rights = new Map<string, Right>()

  /** `ofNodes` has the right `admin` unless a file is followed. */
  constructor(ofNodes?: string) {
    this.#take(ofNodes === undefined ? [] : [[ofNodes, 'admin']])
  }

  ofToken(token: string): Right | undefined {
    return this.ofCookie(cookieValueOf(token))
  }

  ofCookie(value: string): Right | undefined {
    return this.#rights.get(digest(value))
  }

  /** Reads a file, now and whenever it changes. Gives the function that ends this. */
  async follow(path: string, lookMs: number, onChange: () => void): Promise<() => void> {
    const texts = await readTexts([path])
    const { entries, mistakes } = entriesOf(texts.join())
    if (mistakes.length > 0) {
      throw invalidArgument('options.tokens', `names ${path}, where ${mistakes[0]}`)
    }
    this.#take(entries)
    return watchTexts([path], texts, lookMs, (changed) => {
      // The other lines count, or a mistake would keep a token alive that was taken out with it.
      const { entries, mistakes } = entriesOf(changed.join())
      this.#take(entries)
      onChange()
      if (mistakes.length === 0) return
      warn('TETRALOG_SERVER_FILE', `In ${path}, ${mistakes[0]}. Such lines do not count.`)
    })
  }

  #take(entries: Iterable<readonly [token: string, right: Right]>): void {
    const all = [...entries, [this.own, 'admin'] as const]
    this.#rights = new Map(all.map(([token, right]) => [digest(cookieValueOf(token)), right]))
  }
}

/** Mistakes quote nothing of their lines, where any word may be a secret. */
export function entriesOf(text: string): { entries: Map<string, Right>; mistakes: string[] } {
  const entries = new Map<string, Right>()
  const mistakes: string[] = []
  for (const [index, line] of text.split('\n').entries()) {
    const [word = '', token = ''] = line.trim().split(/\s+/)
    if (word === '' || word.startsWith('#')) continue
    const right = RIGHTS.find((right) => right === word)
    const place = `line ${index + 1}`
    if (right === undefined) {
      mistakes.push(`${place} must begin with read, append or admin, as in 'append TOKEN shop'`)
    } else if (!TOKEN.test(token)) {
      mistakes.push(
        `${place} must have a token of 16 to 512 letters, digits or ._~+/=- after the right: 'openssl rand -hex 24' makes one`,
      )
    } else if (entries.has(token)) mistakes.push(`${place} has the token of an earlier line`)
    else entries.set(token, right)
  }
  return { entries, mistakes }
}
