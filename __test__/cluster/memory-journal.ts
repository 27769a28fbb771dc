// A journal in memory. Each node has its own way to it, which can be cut.
import { createHash, randomUUID } from 'node:crypto'
import type { Journal, JournalItem } from '../../index.js'

const hashOf = (item: Uint8Array): Buffer => createHash('sha256').update(item).digest()

export interface Way extends Journal {
  /** While it is set, every call throws. */
  isCut: boolean
}

export class MemoryJournal {
  items: JournalItem[] = []
  readonly #watchers = new Set<() => void>()

  get last(): number {
    return this.items.at(-1)?.n ?? 0
  }

  put(n: number, item: Uint8Array, hashBefore: Uint8Array): boolean {
    const before = this.items.at(-1)
    if (n !== this.last + 1 || (before !== undefined && !hashOf(before.item).equals(hashBefore)))
      return false
    this.items.push({ n, item: new Uint8Array(item) })
    for (const wake of [...this.#watchers]) setImmediate(wake)
    return true
  }

  /** Adds a message of somebody else. */
  stray(item: Uint8Array = Buffer.from(`hello ${randomUUID()}`)): void {
    this.items.push({ n: this.last + 1, item })
    for (const wake of [...this.#watchers]) setImmediate(wake)
  }

  read(after: number): JournalItem[] {
    const from = Math.max(after + 1 - (this.items[0]?.n ?? 1), 0)
    let bytes = 0
    return this.items.slice(from, from + 500).filter(({ item }) => {
      bytes += item.length
      return bytes <= 16 << 20
    })
  }

  way({ isWatched = true } = {}): Way {
    const later = async <T>(call: () => T): Promise<T> => {
      await new Promise((resolve) => setImmediate(resolve))
      if (way.isCut) throw new Error('the way is cut')
      return call()
    }
    const watch = (wake: () => void): (() => void) => {
      this.#watchers.add(wake)
      return () => void this.#watchers.delete(wake)
    }
    const way: Way = {
      isCut: false,
      label: 'in memory',
      put: (n, item, hashBefore) => later(() => this.put(n, item, hashBefore)),
      read: (after) => later(() => this.read(after)),
      last: () => later(() => this.last),
      prune: (below) =>
        later(() => {
          this.items = this.items.filter(({ n }) => n >= below)
        }),
      close: async () => {},
      ...(isWatched && { watch }),
    }
    return way
  }
}
