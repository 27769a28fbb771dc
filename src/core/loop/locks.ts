/** A set of named mutexes. Work under the same name runs in the order of the calls. */
export class Locks {
  /** For each locked name, a promise that resolves when the last queued work has finished. */
  readonly #ends = new Map<string, Promise<unknown>>()

  get isAnyLocked(): boolean {
    return this.#ends.size > 0
  }

  isLocked(name: string): boolean {
    return this.#ends.has(name)
  }

  async run<T>(name: string, work: () => Promise<T>): Promise<T> {
    const before = this.#ends.get(name)
    const { promise: end, resolve: unlock } = Promise.withResolvers<void>()
    this.#ends.set(name, end)
    try {
      await before
      return await work()
    } finally {
      if (this.#ends.get(name) === end) this.#ends.delete(name)
      unlock()
    }
  }

  /** Runs work while holding several locks. They are acquired in sorted order to prevent deadlocks. */
  runAll<T>(names: readonly string[], work: () => Promise<T>): Promise<T> {
    const sorted = [...new Set(names)].sort()
    return sorted.reduceRight((inner, name) => () => this.run(name, inner), work)()
  }
}
