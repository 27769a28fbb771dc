// Tells apart events with identical content, such as two equal sales in one second, so that each gets its own id.
const WINDOW = 65_536

interface Occurrence {
  readonly count: number
  readonly index: number
}

/**
 * Counts the occurrences of a text in a file. It forgets a text after 65,536 events without it, which bounds its
 * memory.
 */
export class RepeatCounter {
  /** The last occurrence of each text, in the current block of 65,536 events and in the previous one. */
  #recent = new Map<string, Occurrence>()
  #older = new Map<string, Occurrence>()
  #index = 0

  /** Returns 1 for the first occurrence, 2 for the second, and so on. */
  count(text: string): number {
    const index = this.#index++
    if (index % WINDOW === 0) {
      this.#older = this.#recent
      this.#recent = new Map()
    }
    const last = this.#recent.get(text) ?? this.#older.get(text)
    const count = last !== undefined && index - last.index <= WINDOW ? last.count + 1 : 1
    this.#recent.set(text, { count, index })
    return count
  }
}
