/** A lock for each name. Work under one name runs in the order of the calls. */
export class Locks {
  /** The end of the last work under each name that is locked. */
  readonly #ends = new Map<string, Promise<unknown>>()

  isLocked(name: string): boolean {
    return this.#ends.has(name)
  }

  async run<T>(name: string, work: () => Promise<T>): Promise<T> {
    const before = this.#ends.get(name)
    let unlock!: () => void
    const end = new Promise<void>((resolve) => {
      unlock = resolve
    })
    this.#ends.set(name, end)
    try {
      await before
      return await work()
    } finally {
      if (this.#ends.get(name) === end) this.#ends.delete(name)
      unlock()
    }
  }

  /** Runs work under several names. They are locked in one order, so two callers never wait for each other. */
  runAll<T>(names: readonly string[], work: () => Promise<T>): Promise<T> {
    const sorted = [...new Set(names)].sort()
    return sorted.reduceRight((inner, name) => () => this.run(name, inner), work)()
  }
}
