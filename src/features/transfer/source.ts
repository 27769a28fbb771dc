// What an import reads from: a file, a stream of its text, or events as objects.

import { stringifyJson } from '../../base/platform.js'
import { isUint8 } from '../../base/validate/bytes.js'
import type { Mistake } from './json-text.js'
import { Misplaced, type Origin, type Piece, piecesOf } from './pieces.js'
import type { ProgressReport } from './progress.js'
import { Unreadable } from './text.js'

/** An event that was given as an object, with its number, counted from 1. */
export class GivenEvent implements Origin {
  readonly value: unknown
  readonly #number: number

  constructor(value: unknown, number: number) {
    this.value = value
    this.#number = number
  }

  get size(): number {
    const { payload } = (this.value ?? {}) as { payload?: unknown }
    if (typeof payload === 'string' || isUint8(payload)) return payload.length
    try {
      return stringifyJson(payload)?.length ?? 0
    } catch {
      // Refused by the append.
      return 0
    }
  }

  locate({ message }: Mistake): Misplaced {
    return new Misplaced(message, this.#number, 0)
  }
}

export type Items = Iterable<unknown> | AsyncIterable<unknown>

/** A source, read once. */
export class Source {
  readonly #items: Items
  readonly #progress: ProgressReport
  #iterator: AsyncIterator<unknown> | Iterator<unknown> | undefined

  constructor(items: Items, progress: ProgressReport) {
    this.#items = items
    this.#progress = progress
  }

  /** Returns the events, as far as they are there. The first thing that comes shows whether it is text. */
  async *events(): AsyncGenerator<readonly (Piece | GivenEvent)[], void> {
    const isAsync = Symbol.asyncIterator in this.#items
    const iterator = isAsync
      ? (this.#items as AsyncIterable<unknown>)[Symbol.asyncIterator]()
      : (this.#items as Iterable<unknown>)[Symbol.iterator]()
    this.#iterator = iterator
    const first = await iterator.next()
    if (first.done) return
    if (isText(first.value)) yield* piecesOf(this.#texts(first.value, iterator))
    else yield* objects(first.value, iterator, isAsync ? 1 : TOGETHER)
  }

  async *#texts(
    first: unknown,
    iterator: AsyncIterator<unknown> | Iterator<unknown>,
  ): AsyncGenerator<Uint8Array, void> {
    for (let value = first; ; ) {
      if (!isText(value))
        throw new Unreadable('the source yields text first, and then something else')
      const chunk = typeof value === 'string' ? Buffer.from(value) : value
      this.#progress.bytes += chunk.length
      yield chunk
      const next = await iterator.next()
      if (next.done) return
      value = next.value
    }
  }

  /** Lets go of the source, also if it is stalled. */
  stop(): void {
    const stream = this.#items as Partial<NodeJS.ReadableStream & { destroy(): void }>
    // The return() of a stream's iterator would wait for the next chunk, which may never come.
    if (typeof stream.destroy === 'function') stream.destroy()
    else void Promise.resolve(this.#iterator?.return?.()).catch(() => {})
  }
}

const isText = (value: unknown): value is string | Uint8Array =>
  typeof value === 'string' || isUint8(value)

/** Objects of a list that are handled together. Others come one by one, because the next one may take its time. */
const TOGETHER = 256

async function* objects(
  first: unknown,
  iterator: AsyncIterator<unknown> | Iterator<unknown>,
  together: number,
): AsyncGenerator<GivenEvent[], void> {
  let number = 1
  let events = [new GivenEvent(first, number)]
  for (;;) {
    if (events.length >= together) {
      yield events
      events = []
    }
    const { done, value } = await iterator.next()
    if (done) break
    events.push(new GivenEvent(value, ++number))
  }
  yield events
}
