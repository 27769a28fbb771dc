// A priority queue of the waiting keys that are in memory, ordered by due time.
import TinyQueue from 'tinyqueue'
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
  #heap = new TinyQueue([], byDueTime)

  add(key: Key): void {
    this.#heap.push({ key, record: key.record as KeyRecord })
  }

  /** The earliest due time, or Infinity if the queue is empty. */
  get nextDueAt(): number {
    while (this.#heap.length > 0 && !isCurrent(this.#heap.peek() as Entry)) this.#heap.pop()
    return this.#heap.peek()?.record.dueAt ?? Infinity
  }

  take(): Key | undefined {
    return this.nextDueAt < Infinity ? this.#heap.pop()?.key : undefined
  }

  /** Removes and returns the keys that come after the first `kept`, except those that `mayRemove` rejects. */
  removeAfter(kept: number, mayRemove: (key: Key) => boolean): Key[] {
    if (this.#heap.length <= kept) return []
    const removed = new Set<Key>()
    const entries = this.#heap.data.filter(isCurrent).sort(byDueTime)
    this.#heap = new TinyQueue([], byDueTime)
    for (const [index, entry] of entries.entries()) {
      if (index >= kept && mayRemove(entry.key)) removed.add(entry.key)
      else this.#heap.push(entry)
    }
    return [...removed]
  }
}
