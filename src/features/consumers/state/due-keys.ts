// A priority queue of the waiting keys that are in memory, ordered by due time.
import { Heap } from '../../../base/heap.js'
import type { Key, KeyRecord } from './key.js'

/**
 * An entry becomes stale when its key starts running or gets another record. Stale entries are skipped when they reach
 * the front, which is cheaper than removing them from the heap.
 */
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

  /** The earliest due time, or Infinity if the queue is empty. */
  get nextDueAt(): number {
    while (this.#heap.first !== undefined && !isCurrent(this.#heap.first)) this.#heap.shift()
    return this.#heap.first?.record.dueAt ?? Infinity
  }

  take(): Key | undefined {
    return this.nextDueAt < Infinity ? this.#heap.shift()?.key : undefined
  }

  /** Removes and returns the keys that come after the first `kept`, except those that `mayRemove` rejects. */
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
