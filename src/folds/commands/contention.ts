// Tracks the entities and queries for which callers of `execute()` compete, across processes and nodes.
//
// A command takes no lock until it has had a conflict. Its lock then marks the key as contended, and other callers
// queue for the lock too, so that they cannot starve it. This affects only fairness, not correctness, because the
// engine validates every append.
import { hash } from 'node:crypto'
import { perStore } from '../../core/context.js'

/**
 * Returns the mark that identifies a key across processes and nodes. It is a hash, because a key contains an entity
 * name, which may have to be erased.
 */
export const markOf = (key: string): string => hash('sha256', key, 'hex').slice(0, 32)

export type MarkListener = (mark: string, isSet: boolean) => void

const NONE: ReadonlySet<string> = new Set()

export class Contention {
  /** Returns the marks that a remote writer has reported. */
  ofWriter: () => ReadonlySet<string> = () => NONE
  /** The reference count of each mark that is set locally. */
  readonly #own = new Map<string, number>()
  readonly #listeners = new Set<MarkListener>()

  has(key: string): boolean {
    if (this.isIdle) return false
    const mark = markOf(key)
    return this.#own.has(mark) || this.ofWriter().has(mark)
  }

  /** Whether no key is contended. */
  get isIdle(): boolean {
    return this.ofWriter().size === 0 && this.#own.size === 0
  }

  /** The marks that are set locally. */
  get marks(): string[] {
    return [...this.#own.keys()]
  }

  /** Sets a mark until the returned function is called. */
  set(mark: string): () => void {
    this.#add(mark, 1)
    return () => this.#add(mark, -1)
  }

  #add(mark: string, change: 1 | -1): void {
    const before = this.#own.get(mark) ?? 0
    const after = before + change
    if (after > 0) this.#own.set(mark, after)
    else this.#own.delete(mark)
    if (before === 0 || after === 0)
      for (const listener of this.#listeners) listener(mark, after > 0)
  }

  /** Calls the listener whenever `marks` changes. Returns a function that unsubscribes. */
  watch(listener: MarkListener): () => void {
    this.#listeners.add(listener)
    return () => void this.#listeners.delete(listener)
  }
}

/** Shows a caller only the contention on its own keys. `ownKey` maps a key into that caller's namespace. */
export class OwnContention extends Contention {
  readonly #whole: Contention
  readonly #ownKey: (key: string) => string

  constructor(whole: Contention, ownKey: (key: string) => string) {
    super()
    this.#whole = whole
    this.#ownKey = ownKey
  }

  override has(key: string): boolean {
    return this.#whole.has(this.#ownKey(key))
  }
}

export const contention = perStore(() => new Contention())
