// Wraps a journal, which may be third-party code. Calls that make no progress time out, results are validated, and
// every failure becomes ERR_JOURNAL.
import { isUint8Array } from 'node:util/types'
import { closed } from '../core/errors/errors.js'
import { clearTimeout, now, setTimeout } from '../core/loop/platform.js'
import { TIMEOUTS } from '../core/loop/timeouts.js'
import type { Journal, JournalCallOptions, JournalItem } from '../types/index.js'
import { BatchSize } from './batch-size.js'
import { unavailable } from './errors.js'
import { callHome, homeOf, homeOver, type JournalHome } from './interface/journal-home.js'

const CLOSING_MS = 1000
const READ_BYTES = { first: 256 * 1024, max: 16 * 1024 * 1024 } as const

/** The options for a read that needs only one entry. */
export const FIRST_ITEM: JournalCallOptions = { maxBytes: 0 }

const isCount = (value: unknown): boolean => Number.isSafeInteger(value) && (value as number) >= 0

const isItem = (one: Partial<JournalItem> | undefined): boolean =>
  isCount(one?.n) && isUint8Array(one?.item)

/**
 * Subscribes to a journal's hints of new entries, and returns the function that unsubscribes, or undefined if the
 * journal cannot be watched. Hints are only an optimisation, so neither function ever throws.
 */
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
  // `watch()` may wrongly have returned a promise. Unsubscribe when it resolves, so that it cannot keep the process
  // alive.
  quietly(async () => ((await unwatch) as () => unknown)())
  return undefined
}

export class TimeoutJournal implements Journal {
  readonly label: string | undefined
  readonly maxItemBytes: number | undefined
  /** Set if the journal's database can hold the whole store. */
  readonly home: JournalHome | undefined
  /** Whether the node can start from a base. The advice in errors depends on that. */
  usesBase = false
  /** Whether any call has succeeded or made progress. */
  hasAnswered = false
  /** Called while the bytes of a slow read are arriving. */
  onReading: (() => void) | undefined
  readonly #journal: Journal
  readonly #timeoutMs: number
  readonly #readSize = new BatchSize(READ_BYTES.first, READ_BYTES.max)
  readonly #calls = new Set<(error: unknown) => void>()
  #isClosed = false

  constructor(journal: Journal, timeoutMs: number) {
    this.label = journal.label
    this.maxItemBytes = journal.maxItemBytes
    this.#journal = journal
    this.#timeoutMs = timeoutMs
    const home = homeOf(journal)
    // These calls have no timeout here, because the journal itself tells a slow transfer from a dead connection.
    this.home =
      home &&
      homeOver(home.keepMs, async (call, args) => {
        if (this.#isClosed) throw closed()
        return await callHome(home, call, args).catch((error: unknown) => {
          throw this.#isClosed ? closed() : unavailable(this, error)
        })
      })
  }

  put(
    n: number,
    item: Uint8Array,
    hashBefore: Uint8Array,
    { onProgress }: JournalCallOptions = {},
  ): Promise<boolean> {
    const isValid = (value: unknown): boolean => typeof value === 'boolean'
    return this.#call(
      'put',
      (options) => this.#journal.put(n, item, hashBefore, ...this.#optional(options)),
      isValid,
      onProgress,
    )
  }

  /**
   * Drops any entries up to `after` that the journal returns. `maxBytes` defaults to what transfers in under a second.
   */
  async read(
    after: number,
    { maxBytes = this.#readSize.bytes }: JournalCallOptions = {},
  ): Promise<readonly JournalItem[]> {
    const isValid = (value: unknown): boolean => Array.isArray(value) && value.every(isItem)
    const read = (options: JournalCallOptions) =>
      this.#journal.read(after, ...this.#optional({ ...options, maxBytes }))
    const beganAt = now()
    const items = await this.#call('read', read, isValid, this.onReading).catch((error) => {
      this.#readSize.shrink()
      throw error
    })
    const fresh: JournalItem[] = []
    let bytes = 0
    for (const one of items) {
      bytes += one.item.length
      if (one.n > (fresh.at(-1)?.n ?? after)) fresh.push(one)
    }
    this.#readSize.record(bytes, now() - beganAt)
    return fresh
  }

  last(): Promise<number> {
    return this.#call('last', (options) => this.#journal.last(...this.#optional(options)), isCount)
  }

  prune(below: number): Promise<void> {
    return this.#call(
      'prune',
      (options) => this.#journal.prune(below, ...this.#optional(options)),
      () => true,
    )
  }

  /** Returns undefined if the journal cannot be watched. */
  tryWatch(wake: () => void): (() => void) | undefined {
    return tryWatch(this.#journal, wake)
  }

  /** Rejects running and future calls, and closes the journal. */
  async close(): Promise<void> {
    if (this.#isClosed) return
    for (const fail of [...this.#calls]) fail(closed())
    const ended = this.#call(
      'close',
      () => this.#journal.close(),
      () => true,
      undefined,
      CLOSING_MS,
    )
    this.#isClosed = true
    await ended.catch(() => {})
  }

  /**
   * Passes options only to a journal that accepts them. Others may send all their arguments to another process, which
   * fails for a function.
   */
  #optional(options: JournalCallOptions): [JournalCallOptions?] {
    return this.#journal.acceptsOptions === true ? [options] : []
  }

  #call<T>(
    name: string,
    call: (options: JournalCallOptions) => Promise<T>,
    isValid: (value: unknown) => boolean,
    onMove?: () => void,
    limitMs = Math.max(this.#timeoutMs, TIMEOUTS.journalCall),
  ): Promise<T> {
    if (this.#isClosed) return Promise.reject(closed())
    return new Promise<T>((resolve, reject) => {
      const fail = (error: unknown): void => {
        clearTimeout(timer)
        this.#calls.delete(fail)
        reject(error)
      }
      const timer = setTimeout(() => fail(unavailable(this, 'it does not answer')), limitMs)
      const onProgress = (): void => {
        if (!this.#calls.has(fail)) return
        this.hasAnswered = true
        timer.refresh()
        onMove?.()
      }
      const take = (value: T): void => {
        this.hasAnswered = true
        if (isValid(value)) resolve(value)
        else
          reject(
            unavailable(
              this,
              `its ${name}() returned a value that does not match the type Journal`,
            ),
          )
        clearTimeout(timer)
        this.#calls.delete(fail)
      }
      this.#calls.add(fail)
      const options = { timeoutMs: this.#timeoutMs, onProgress }
      new Promise<T>((answer) => answer(call(options))).then(take, (error) =>
        fail(unavailable(this, error)),
      )
    })
  }
}
