// A reading, such as the result of `store.stream()`, only describes a read. Each use of it creates a cursor (cursor.ts).
//
// The iterators are classes, because a step of an async generator costs more than decoding an event.

import { inspect } from 'node:util'
import type { Reading, Reducer } from '../../types/index.js'
import { invalidArgument } from '../errors/errors.js'
import { strictMethods } from '../validate/arity.js'
import { Cursor, type ReadRequest, readAll } from './cursor.js'
import { formatForInspect, type InspectArguments } from './inspection.js'
import { NotAwaited } from './not-awaited.js'
import { reduceBatches } from './reduce.js'

const END: IteratorReturnResult<undefined> = Object.freeze({ done: true, value: undefined })

type Result<T> = IteratorResult<T, undefined>

class BatchIterator<T> implements AsyncIterableIterator<readonly T[], undefined> {
  readonly #cursor: Cursor<T>
  #last: Promise<unknown> | undefined

  constructor(cursor: Cursor<T>) {
    this.#cursor = cursor
  }

  [Symbol.asyncIterator](): this {
    return this
  }

  // Calls of `next()` may overlap, but the cursor's must not, so each call waits for the previous one.
  next(): Promise<Result<readonly T[]>> {
    const pull = () => this.#cursor.pull().then(toResult<T>)
    const result = this.#last === undefined ? pull() : this.#last.then(pull, pull)
    this.#last = result
    return result
  }

  return(): Promise<Result<readonly T[]>> {
    this.#cursor.cancel()
    return Promise.resolve(END)
  }
}

function toResult<T>(batch: T[] | undefined): Result<readonly T[]> {
  return batch === undefined ? END : { done: false, value: batch }
}

class ItemIterator<T> implements AsyncIterableIterator<T, undefined> {
  readonly #cursor: Cursor<T>
  #items: readonly T[] = []
  #index = 0
  #filling: Promise<T[] | undefined> | undefined

  constructor(cursor: Cursor<T>) {
    this.#cursor = cursor
  }

  [Symbol.asyncIterator](): this {
    return this
  }

  next(): Promise<Result<T>> {
    if (this.#index < this.#items.length && !this.#cursor.stopped) {
      return Promise.resolve({ done: false, value: this.#items[this.#index++] as T })
    }
    return this.#fill()
  }

  #fill(): Promise<Result<T>> {
    const again = () => this.next()
    if (this.#filling !== undefined) return this.#filling.then(again, again)
    this.#items = []
    this.#index = 0
    const filling = this.#cursor.pull()
    this.#filling = filling
    return filling.then(
      (items) => {
        this.#filling = undefined
        if (items === undefined) return END
        this.#items = items
        return this.next()
      },
      (error: unknown) => {
        this.#filling = undefined
        throw error
      },
    )
  }

  return(): Promise<Result<T>> {
    this.#items = []
    this.#cursor.cancel()
    return Promise.resolve(END)
  }
}

/** Refuses synchronous iteration, as by `for (… of reading)` or `[...reading]`. */
function refuseForOf(): never {
  throw invalidArgument(
    'for (… of …)',
    'cannot wait for a read: use `for await (… of …)`, or take the array that `await reading.toArray()` returns',
  )
}

export abstract class BaseReading<T> extends NotAwaited implements Reading<T> {
  protected abstract request(): ReadRequest<T>

  [Symbol.asyncIterator](): AsyncIterableIterator<T, undefined> {
    return new ItemIterator(new Cursor(this.request()))
  }

  // Omitted from the public types. It exists only to throw a helpful error.
  [Symbol.iterator](): never {
    return refuseForOf()
  }

  batches(): AsyncIterable<readonly T[], undefined> {
    const batches = {
      [Symbol.asyncIterator]: () => new BatchIterator(new Cursor(this.request())),
      [Symbol.iterator]: refuseForOf,
    }
    return batches
  }

  toArray(): Promise<T[]> {
    return readAll(new Cursor(this.request()))
  }

  reduce<S>(apply: Reducer<S, T>, initial: S): Promise<S> {
    return reduceBatches(this.batches(), apply, initial)
  }

  first(): Promise<T | undefined> {
    const request = this.request()
    const cursor = new Cursor(request, request.limit === 0 ? 0 : 1)
    return cursor.pull().then((items) => {
      cursor.cancel()
      return items?.[0]
    })
  }

  count(): Promise<number> {
    return new Cursor(this.request()).count()
  }
}

strictMethods(BaseReading.prototype)

/** A reading that always makes the same request. */
export class PlainReading<T> extends BaseReading<T> {
  readonly #request: ReadRequest<T>
  readonly #about: () => object

  /** `about` describes what is read. */
  constructor(request: ReadRequest<T>, about: () => object = Object) {
    super()
    this.#request = request
    this.#about = about
  }

  [inspect.custom](...inspecting: InspectArguments): string {
    return formatForInspect('Reading', () => this.#about(), inspecting)
  }

  protected request(): ReadRequest<T> {
    return this.#request
  }
}
