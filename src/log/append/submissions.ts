// Submissions of others, handed to the engine as they are. Each gets its own outcomes back.

import { closed } from '../../base/errors.js'
import { nextTick } from '../../base/platform.js'
import { attach, type NativeStore } from '../../native/binding.js'
import { endsOf } from './packed.js'
import { hasError, Outcomes } from './receipt.js'

/** A submission whose outcomes have not all come. */
interface Open {
  left: number
  readonly parts: Uint8Array[]
  resolve(outcomes: Uint8Array): void
  reject(error: unknown): void
}

const NOTHING = new Uint8Array(0)

export class Submissions {
  readonly #key: () => string
  /** An object of its own for the store, so that the outcomes of the program's appends do not come here. */
  #native: NativeStore | null | undefined
  readonly #open: Open[] = []

  /** `key` returns that of the store, at the first call. */
  constructor(key: () => string) {
    this.#key = key
  }

  /** The store; null if this process does not have it. */
  get native(): NativeStore | null {
    if (this.#native === undefined)
      this.#native = attach(this.#key(), Submissions.#weakly(new WeakRef(this)))
    return this.#native
  }

  /** The engine keeps this function, which must not keep the engine in turn. */
  static #weakly(own: WeakRef<Submissions>): (bytes: Uint8Array) => void {
    return (bytes) => {
      const kept = own.deref()
      if (kept !== undefined) kept.#receive(bytes)
    }
  }

  /** Returns the packed outcomes. Rejects with ERR_CLOSED if the store has closed before it took all appends. */
  append(submission: Uint8Array): Promise<Uint8Array> {
    return new Promise((resolve, reject) => {
      const { native } = this
      if (native === null) throw closed()
      const left = endsOf(submission).length
      if (left === 0) return resolve(NOTHING)
      native.submit(submission, false)
      this.#open.push({ left, parts: [], resolve, reject })
    })
  }

  #receive(bytes: Uint8Array): void {
    const outcomes = new Outcomes(bytes)
    for (let first = this.#open[0]; first !== undefined && !outcomes.atEnd; first = this.#open[0]) {
      const start = outcomes.offset
      for (; first.left > 0 && !outcomes.atEnd; first.left--) outcomes.next()
      first.parts.push(bytes.subarray(start, outcomes.offset))
      if (first.left > 0) break
      this.#open.shift()
      const own =
        first.parts.length === 1 ? (first.parts[0] as Uint8Array) : Buffer.concat(first.parts)
      if (hasError(own, 'ERR_CLOSED')) first.reject(closed())
      else first.resolve(own)
    }
    nextTick(this.#endSeries)
  }

  /** Notifies the engine that it need not wait for the next appends of those who got outcomes. */
  readonly #endSeries = (): void => {
    try {
      this.#native?.submit(NOTHING, false)
    } catch {
      // The store is closed, so it waits for nothing.
    }
  }

  /** Lets go of the store. Outcomes that are missing never come. */
  close(): void {
    this.#native?.detach()
    this.#native = null
    for (const { reject } of this.#open.splice(0)) reject(closed())
  }
}
