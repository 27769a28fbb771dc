// Implements `Reading` for paged data that is not in the log, such as values of the state log or the list of consumers.

import { inspect } from 'node:util'
import type { Reading, Reducer } from '../../types/index.js'
import { strictMethods } from '../validate/arity.js'
import { beforeRead } from './current.js'
import { formatForInspect, type InspectArguments } from './inspection.js'
import { NotAwaited } from './not-awaited.js'
import { reduceBatches } from './reduce.js'
import type { Session } from './session.js'

/** Each use of the reading calls `pages` again, after a node has caught up. */
export class Listing<T> extends NotAwaited implements Reading<T> {
  readonly #of: string
  readonly #pages: () => AsyncGenerator<readonly T[], void>

  /** `of` describes what is listed. */
  constructor(session: Session, of: string, pages: () => AsyncGenerator<readonly T[], void>) {
    super()
    this.#of = of
    this.#pages = async function* () {
      if (session.catchesUpToRead) await beforeRead(session)
      yield* pages()
    }
  }

  [inspect.custom](...inspecting: InspectArguments): string {
    return formatForInspect('Reading', () => ({ of: this.#of }), inspecting)
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<T, undefined> {
    for await (const page of this.#pages()) yield* page
    return undefined
  }

  async *batches(): AsyncGenerator<readonly T[], undefined> {
    for await (const page of this.#pages()) if (page.length > 0) yield page
    return undefined
  }

  async toArray(): Promise<T[]> {
    const items: T[] = []
    for await (const item of this) items.push(item)
    return items
  }

  reduce<S>(apply: Reducer<S, T>, initial: S): Promise<S> {
    return reduceBatches(this.batches(), apply, initial)
  }

  async first(): Promise<T | undefined> {
    for await (const item of this) return item
    return undefined
  }

  async count(): Promise<number> {
    let count = 0
    for await (const page of this.#pages()) count += page.length
    return count
  }
}

strictMethods(Listing.prototype)
