// Distinguishes an outage, in which no event can be handled, from failures of single events.

export class Outage {
  /** Keys whose most recent attempt has failed, since the last success. */
  readonly #failing = new Set<string>()

  /** Whether the most recent attempts of several keys have failed, and nothing has succeeded since. */
  get isOn(): boolean {
    return this.#failing.size > 1
  }

  failed(key: string): void {
    this.#failing.add(key)
  }

  /** Notes that a key waits for somebody, and no longer for the end of an outage. */
  gaveUp(key: string): void {
    this.#failing.delete(key)
  }

  succeeded(): void {
    if (this.#failing.size > 0) this.#failing.clear()
  }
}

/** Returns the pause after a number of failures in a row. It doubles, and varies so that not everything comes back at once. */
export function pauseAfter(
  failures: number,
  [first, most]: readonly [first: number, most: number],
): number {
  const longest = Math.min(first * 2 ** (failures - 1), most)
  return longest * (0.5 + Math.random() / 2)
}
