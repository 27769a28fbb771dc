// Wraps a journal so that calls without progress time out with ERR_JOURNAL. The journal may be third-party code.
import { isUint8Array } from 'node:util/types'
import { closed } from '../base/errors.js'
import { clearTimeout, now, setTimeout } from '../base/platform.js'
import type { Journal, JournalCallOptions, JournalItem } from '../types/index.js'
import { BatchSize } from './batch-size.js'
import { unavailable } from './errors.js'

/** The least time that a call gets. One that is given up is made again, and then waits for the same server. */
const LEAST_MS = 10_000
const CLOSING_MS = 1000
const READ_BYTES = { first: 256 * 1024, most: 16 * 1024 * 1024 } as const

/** For a read of which only the first item is used. */
export const FIRST_ITEM: JournalCallOptions = { maxBytes: 0 }

const isCount = (value: unknown): boolean => Number.isSafeInteger(value) && (value as number) >= 0

const isItem = (one: Partial<JournalItem> | undefined): boolean =>
  isCount(one?.n) && isUint8Array(one?.item)

/**
 * Returns undefined if the journal cannot be watched. Hints only save time, so neither this nor what it returns fails.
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
  // What is not as the type says is not relied on, and must not keep the process alive.
  quietly(async () => ((await unwatch) as () => unknown)())
  return undefined
}

export class TimeoutJournal implements Journal {
  readonly label: string | undefined
  readonly maxItemBytes: number | undefined
  /** Whether a call has succeeded or made progress. */
  hasAnswered = false
  /** Is called while the bytes of a slow read arrive. */
  onReading: (() => void) | undefined
  readonly #journal: Journal
  readonly #timeoutMs: number
  readonly #readSize = new BatchSize(READ_BYTES.first, READ_BYTES.most)
  readonly #calls = new Set<(error: unknown) => void>()
  #isClosed = false

  constructor(journal: Journal, timeoutMs: number) {
    this.label = journal.label
    this.maxItemBytes = journal.maxItemBytes
    this.#journal = journal
    this.#timeoutMs = timeoutMs
  }

  put(
    n: number,
    item: Uint8Array,
    hashBefore: Uint8Array,
    { onProgress }: JournalCallOptions = {},
  ): Promise<boolean> {
    const isAnswer = (value: unknown): boolean => typeof value === 'boolean'
    return this.#call(
      'put',
      (options) => this.#journal.put(n, item, hashBefore, ...this.#optional(options)),
      isAnswer,
      onProgress,
    )
  }

  /** Leaves out what the caller has had. Without `maxBytes` it asks for what the line carries in a moment. */
  async read(
    after: number,
    { maxBytes = this.#readSize.bytes }: JournalCallOptions = {},
  ): Promise<readonly JournalItem[]> {
    const isAnswer = (value: unknown): boolean => Array.isArray(value) && value.every(isItem)
    const read = (options: JournalCallOptions) =>
      this.#journal.read(after, ...this.#optional({ ...options, maxBytes }))
    const beganAt = now()
    const items = await this.#call('read', read, isAnswer, this.onReading).catch((error) => {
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

  /** Ends the calls under way, and refuses further ones. */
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

  /** Returns the last arguments of a call. A journal that expects none may send its arguments to another process. */
  #optional(options: JournalCallOptions): [JournalCallOptions?] {
    return this.#journal.acceptsOptions === true ? [options] : []
  }

  #call<T>(
    name: string,
    call: (options: JournalCallOptions) => Promise<T>,
    isAnswer: (value: unknown) => boolean,
    onMove?: () => void,
    limitMs = Math.max(this.#timeoutMs, LEAST_MS),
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
        if (isAnswer(value)) resolve(value)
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
