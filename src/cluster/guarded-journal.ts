// A journal whose calls end in time, and fail with ERR_JOURNAL. Its code may be anybody's.
import { isUint8Array } from 'node:util/types'
import { closed } from '../engine/errors.js'
import { clearTimeout, setTimeout } from '../platform.js'
import type { Journal, JournalItem } from '../types.js'
import { away } from './errors.js'

/** The least time that a call gets. One that is given up is made again, and then waits for the same server. */
const LEAST_MS = 10_000
const CLOSING_MS = 1000

const isCount = (value: unknown): boolean => Number.isSafeInteger(value) && (value as number) >= 0

const isItem = (one: Partial<JournalItem> | undefined): boolean =>
  isCount(one?.n) && isUint8Array(one?.item)

/** Gives undefined if the journal cannot be watched. Hints only save time, so neither this nor what it gives fails. */
export function tryWatch(journal: Journal, wake: () => void): (() => void) | undefined {
  const quietly = (call: () => unknown): unknown => {
    try {
      const given = call()
      Promise.resolve(given).catch(() => {})
      return given
    } catch {
      return undefined
    }
  }
  const unwatch = quietly(() => journal.watch?.(wake))
  if (typeof unwatch === 'function') return () => void quietly(() => unwatch())
  // What is not as the type says is not relied on, and must not keep the process alive.
  quietly(async () => ((await unwatch) as () => unknown)())
  return undefined
}

export class GuardedJournal implements Journal {
  readonly label: string | undefined
  readonly #journal: Journal
  readonly #limitMs: number
  readonly #calls = new Set<(error: unknown) => void>()
  #isClosed = false

  constructor(journal: Journal, timeoutMs: number) {
    this.label = journal.label
    this.#journal = journal
    this.#limitMs = Math.max(timeoutMs, LEAST_MS)
  }

  put(n: number, item: Uint8Array, hashBefore: Uint8Array): Promise<boolean> {
    const isAnswer = (value: unknown): boolean => typeof value === 'boolean'
    return this.#call('put', () => this.#journal.put(n, item, hashBefore), isAnswer)
  }

  /** Leaves out what the caller has had. */
  async read(after: number): Promise<readonly JournalItem[]> {
    const isAnswer = (value: unknown): boolean => Array.isArray(value) && value.every(isItem)
    const items = await this.#call('read', () => this.#journal.read(after), isAnswer)
    const fresh: JournalItem[] = []
    for (const one of items) if (one.n > (fresh.at(-1)?.n ?? after)) fresh.push(one)
    return fresh
  }

  last(): Promise<number> {
    return this.#call('last', () => this.#journal.last(), isCount)
  }

  prune(below: number): Promise<void> {
    return this.#call(
      'prune',
      () => this.#journal.prune(below),
      () => true,
    )
  }

  /** Gives undefined if the journal cannot be watched. */
  tryWatch(wake: () => void): (() => void) | undefined {
    return tryWatch(this.#journal, wake)
  }

  /** Ends the calls under way, and refuses further ones. */
  async close(): Promise<void> {
    if (this.#isClosed) return
    for (const fail of [...this.#calls]) fail(closed())
    const ended = this.#call(
      'close',
      () => this.#journal.close(),
      () => true,
      CLOSING_MS,
    )
    this.#isClosed = true
    await ended.catch(() => {})
  }

  #call<T>(
    name: string,
    call: () => Promise<T>,
    isAnswer: (value: unknown) => boolean,
    limitMs = this.#limitMs,
  ): Promise<T> {
    if (this.#isClosed) return Promise.reject(closed())
    return new Promise<T>((resolve, reject) => {
      const fail = (error: unknown): void => {
        clearTimeout(timer)
        this.#calls.delete(fail)
        reject(error)
      }
      const timer = setTimeout(() => fail(away(this, 'it does not answer')), limitMs)
      const take = (value: T): void => {
        if (isAnswer(value)) resolve(value)
        else reject(away(this, `its ${name}() has given something else than the type Journal says`))
        clearTimeout(timer)
        this.#calls.delete(fail)
      }
      this.#calls.add(fail)
      new Promise<T>((answer) => answer(call())).then(take, (error) => fail(away(this, error)))
    })
  }
}
