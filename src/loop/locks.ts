/** A lock for each name. Work under one name runs in the order of the calls. */
export class Locks {
  /** The end of the last work under each name that is locked. */
  readonly #ends = new Map<string, Promise<unknown>>()

  isLocked(name: string): boolean {
    return this.#ends.has(name)
  }

  run<T>(name: string, work: () => Promise<T>): Promise<T> {
    const done = (this.#ends.get(name) ?? Promise.resolve()).then(work)
    const ended: Promise<unknown> = done
      .catch(() => {})
      .then(() => this.#ends.get(name) === ended && this.#ends.delete(name))
    this.#ends.set(name, ended)
    return done
  }
}
