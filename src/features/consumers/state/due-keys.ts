// Waiting keys in memory, in the order of their due times.
import { Heap } from '../../../base/heap.js'
import type { Key, KeyRecord } from './key.js'

/** An entry is outdated once its key runs or has another record. That is cheaper than removing it from the heap. */
interface Entry {
  readonly key: Key
  readonly record: KeyRecord
}

const isCurrent = ({ key, record }: Entry): boolean => key.record === record && key.state === 'idle'
const byDueTime = ({ record: one }: Entry, { record: other }: Entry): number =>
  one.dueAt - other.dueAt || one.position - other.position

export class DueKeys {
  readonly #heap = new Heap(byDueTime)

  add(key: Key): void {
    this.#heap.push({ key, record: key.record as KeyRecord })
  }

  /** Infinity if there is no key. */
  get nextDueAt(): number {
    while (this.#heap.first !== undefined && !isCurrent(this.#heap.first)) this.#heap.shift()
    return this.#heap.first?.record.dueAt ?? Infinity
  }

  take(): Key | undefined {
    return this.nextDueAt < Infinity ? this.#heap.shift()?.key : undefined
  }

  /** Keeps the first keys, and those that `mayRemove` rejects. Returns the others. */
  removeAfter(kept: number, mayRemove: (key: Key) => boolean): Key[] {
    if (this.#heap.items.length <= kept) return []
    const removed = new Set<Key>()
    for (const [index, entry] of this.#heap.items
      .splice(0)
      .filter(isCurrent)
      .sort(byDueTime)
      .entries()) {
      if (index >= kept && mayRemove(entry.key)) removed.add(entry.key)
      else this.#heap.push(entry)
    }
    return [...removed]
  }
}
