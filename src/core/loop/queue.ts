/** A first-in, first-out queue. Unlike `Array.shift()`, taking an item costs the same however long the queue is. */
export class Queue<T> {
  readonly #items: T[] = []
  #first = 0

  get length(): number {
    return this.#items.length - this.#first
  }

  get first(): T | undefined {
    return this.#items[this.#first]
  }

  push(item: T): void {
    this.#items.push(item)
  }

  shift(): T | undefined {
    const item = this.#items[this.#first]
    if (item === undefined) return undefined
    this.#first++
    if (this.#first === this.#items.length) {
      this.#items.length = 0
      this.#first = 0
    } else if (this.#first >= 1024) {
      this.#items.splice(0, this.#first)
      this.#first = 0
    }
    return item
  }
}
