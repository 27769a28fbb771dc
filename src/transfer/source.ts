// The source of an import: a file, a stream of text, or events as objects.

import { ReadStream } from 'node:fs'
import { isDate } from 'node:util/types'
import type { InputError } from '../core/codec/input-error.js'
import { hasOwnToJson } from '../core/codec/lost-in-json.js'
import { plainCopy } from '../core/codec/plain-copy.js'
import { stringifyJson } from '../core/loop/platform.js'
import { isUint8 } from '../core/validate/bytes.js'
import {
  type EventText,
  eventTextsOf,
  type ImportOrigin,
  LocatedInputError,
} from './event-texts.js'
import type { ProgressReport } from './progress.js'
import { textOf, UnreadableInput } from './text.js'

/** An event that was passed as an object, with its number in the source, counted from 1. */
export class ObjectEvent implements ImportOrigin {
  readonly value: unknown
  readonly #number: number

  constructor(value: unknown, number: number) {
    this.value = value
    this.#number = number
  }

  get size(): number {
    try {
      const { payload } = (this.value ?? {}) as { payload?: unknown }
      if (typeof payload === 'string' || isUint8(payload)) return payload.length
      return stringifyJson(payload)?.length ?? 0
    } catch {
      // The append will reject it.
      return 0
    }
  }

  locate({ message }: InputError): LocatedInputError {
    return new LocatedInputError(message, this.#number, 0)
  }
}

export type Items = Iterable<unknown> | AsyncIterable<unknown>

/** Reads a source, which can be done only once. */
export class SourceReader {
  readonly #items: Items
  readonly #progress: ProgressReport
  #iterator: AsyncIterator<unknown> | Iterator<unknown> | undefined

  constructor(items: Items, progress: ProgressReport) {
    this.#items = items
    this.#progress = progress
  }

  /** Yields the events as they become available. The first item decides whether the source is text or objects. */
  async *events(): AsyncGenerator<readonly (EventText | ObjectEvent)[], void> {
    const isAsync = Symbol.asyncIterator in this.#items
    const iterator = isAsync
      ? (this.#items as AsyncIterable<unknown>)[Symbol.asyncIterator]()
      : (this.#items as Iterable<unknown>)[Symbol.iterator]()
    this.#iterator = iterator
    const first = await iterator.next()
    if (first.done) return
    if (isText(first.value)) yield* eventTextsOf(textOf(this.#texts(first.value, iterator)))
    else {
      const keep = Array.isArray(this.#items) ? (value: unknown) => value : snapshotOf
      yield* objects(first.value, iterator, isAsync ? 1 : SYNC_BATCH, keep)
    }
  }

  async *#texts(
    first: unknown,
    iterator: AsyncIterator<unknown> | Iterator<unknown>,
  ): AsyncGenerator<Uint8Array, void> {
    const isFile = this.#items instanceof ReadStream
    for (let value = first; ;) {
      if (!isText(value))
        throw new UnreadableInput('the source yields text first, and then something else')
      // A generator may fill the same buffer again, while an unfinished line still refers to it.
      const chunk = typeof value === 'string' || !isFile ? Buffer.from(value) : value
      this.#progress.bytes += chunk.length
      yield chunk
      const next = await iterator.next()
      if (next.done) return
      value = next.value
    }
  }

  /** Releases the source, even if it is stalled. */
  stop(): void {
    const stream = this.#items as Partial<NodeJS.ReadableStream & { destroy(): void }>
    // The return() of a stream's iterator would wait for the next chunk, which may never come.
    if (typeof stream.destroy === 'function') stream.destroy()
    else void Promise.resolve(this.#iterator?.return?.()).catch(() => {})
  }
}

const isText = (value: unknown): value is string | Uint8Array =>
  typeof value === 'string' || isUint8(value)

/** Events are appended in batches, by which time a generator may have changed an object that it yields again. */
function snapshotOf(event: unknown): unknown {
  try {
    return plainCopy(event, copyOfOther)
  } catch {
    // The append will reject it.
    return event
  }
}

function copyOfOther(value: object): object {
  if (isUint8(value)) return Uint8Array.prototype.slice.call(value)
  const isPlainDate = isDate(value) && !hasOwnToJson(value)
  return isPlainDate ? new Date(value.getTime()) : value
}

/**
 * How many objects of a synchronous iterable are yielded together. Asynchronous ones are yielded singly, because the
 * next may be slow to arrive.
 */
const SYNC_BATCH = 256

async function* objects(
  first: unknown,
  iterator: AsyncIterator<unknown> | Iterator<unknown>,
  batchSize: number,
  keep: (value: unknown) => unknown,
): AsyncGenerator<ObjectEvent[], void> {
  let number = 1
  let events = [new ObjectEvent(keep(first), number)]
  for (;;) {
    if (events.length >= batchSize) {
      yield events
      events = []
    }
    const { done, value } = await iterator.next()
    if (done) break
    events.push(new ObjectEvent(keep(value), ++number))
  }
  yield events
}
