// Events with identical content, like two sales in one second. Each is a separate event.
const NEAR = 65_536

interface Last {
  readonly count: number
  readonly index: number
}

/** Counts how often something has come in a file, within some 65,536 events, so that large files take no more memory. */
export class Repeats {
  /** The last time of each, in the present row of 65,536 events and in the one before. */
  #recent = new Map<string, Last>()
  #older = new Map<string, Last>()
  #index = 0

  /** Returns 1 for the first one, 2 for the second, and so on. */
  count(text: string): number {
    const index = this.#index++
    if (index % NEAR === 0) {
      this.#older = this.#recent
      this.#recent = new Map()
    }
    const last = this.#recent.get(text) ?? this.#older.get(text)
    const count = last !== undefined && index - last.index <= NEAR ? last.count + 1 : 1
    this.#recent.set(text, { count, index })
    return count
  }
}
