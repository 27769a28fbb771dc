// The base of a journal in memory, with the rules of the PostgreSQL journal. Both simulations use it.
import { createHash } from 'node:crypto'
import type { ListNeeds } from '../../src/cluster/interface/journal-home.js'

interface Entries {
  at(n: number): Uint8Array | undefined
  prune(below: number): void
}

const hashOf = (bytes: Uint8Array): string => createHash('sha256').update(bytes).digest('hex')

/** Its methods are those of `HomeCalls`, but synchronous, and without the locks. */
export class MemoryHome {
  /** The number of bases so far. */
  published = 0
  #list: Uint8Array = new Uint8Array()
  readonly #pieces = new Map<string, Uint8Array>()
  readonly #entries: Entries

  constructor(entries: Entries) {
    this.#entries = entries
  }

  list(): Uint8Array {
    return this.#list
  }

  pieces(): string[] {
    return [...this.#pieces.keys()]
  }

  piece(key: string): Uint8Array | undefined {
    return this.#pieces.get(key)
  }

  #isCurrent(seen: Uint8Array): boolean {
    return Buffer.compare(seen, this.#list) === 0
  }

  add(seen: Uint8Array, key: string, bytes: Uint8Array): void {
    if (this.#isCurrent(seen)) this.#pieces.set(key, Uint8Array.from(bytes))
  }

  publish(seen: Uint8Array, list: Uint8Array, { pieces, n, hash }: ListNeeds): boolean {
    const entry = this.#entries.at(n)
    const hasAll = entry && hashOf(entry) === hash && pieces.every((key) => this.#pieces.has(key))
    if (!hasAll || !this.#isCurrent(seen)) return false
    this.#list = Uint8Array.from(list)
    for (const key of this.pieces()) if (!pieces.includes(key)) this.#pieces.delete(key)
    this.published++
    return true
  }

  prune(seen: Uint8Array, below: number): void {
    if (this.#isCurrent(seen)) this.#entries.prune(below)
  }

  /** Whether the base, or the journal's beginning, and the entries after it are the whole store. */
  get isWhole(): boolean {
    const n = this.#list.length > 0 ? JSON.parse(Buffer.from(this.#list).toString()).entry.n : 1
    return this.#entries.at(n) !== undefined
  }
}
