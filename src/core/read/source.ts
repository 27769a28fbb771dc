// Implements `BatchSource`, through which events look up the strings and links that their batches lack.

import type { Bytes } from '../../types/index.js'
import type { NativeSource } from '../addon/binding.js'
import { fromNative, previousLinkLost } from '../errors/errors.js'
import type { BatchSource, EnvelopeReader } from './batch.js'
import type { Convert, KnownConversions } from './known-conversions.js'
import { TextCache } from './texts.js'

/** How a store turns stored payloads into those that its program reads. It must not refer to the store. */
export interface Decoding {
  conversions: KnownConversions
  envelopes: EnvelopeReader | undefined
}

/** The source that a store's events share. It lives, and keeps files open, as long as any of those events. */
export class SharedSource implements BatchSource {
  readonly texts = new TextCache()
  readonly #decoding: Decoding
  readonly #native: NativeSource
  #isRetired = false
  /** The number of read steps in progress. */
  #steps = 0

  constructor(native: NativeSource, decoding: Decoding) {
    this.#decoding = decoding
    this.#native = native
  }

  get upcast(): Convert | undefined {
    return this.#decoding.conversions.convert
  }

  get envelopes(): EnvelopeReader | undefined {
    return this.#decoding.envelopes
  }

  text(position: number, serial: number, reference: number): string {
    try {
      return this.texts.add(serial, reference, this.#native.text(position, serial, reference))
    } catch (error) {
      throw fromNative(error)
    }
  }

  previousLinks(positions: Float64Array): Bytes {
    try {
      return this.#native.previousLinks(positions) as Bytes
    } catch (error) {
      throw fromNative(error)
    }
  }

  event(position: number): Uint8Array {
    try {
      return this.#native.event(position)
    } catch (error) {
      throw fromNative(error)
    }
  }

  /** Whether this source keeps files open that a compaction has replaced. */
  get isOutdated(): boolean {
    return this.#native.isOutdated
  }

  /** Marks the source as replaced. From then on it keeps newly created files open only while a read is using it. */
  retire(): void {
    this.#isRetired = true
    if (this.#steps === 0) this.#native.setReading(false)
  }

  during<T>(step: () => Promise<T>): Promise<T> {
    if (this.#steps === 0 && this.#isRetired) this.#native.setReading(true)
    const answer = step()
    this.#steps++
    answer.then(this.#endStep, this.#endStep)
    return answer
  }

  readonly #endStep = (): void => {
    if (--this.#steps === 0 && this.#isRetired) this.#native.setReading(false)
  }
}

/** Returns the source for self-contained batches. It holds no reference to the store. */
export function selfContainedSource(decoding: Decoding | undefined): BatchSource {
  return {
    get upcast() {
      return decoding?.conversions.convert
    },
    get envelopes() {
      return decoding?.envelopes
    },
    texts: { get: neverAsked },
    text: neverAsked,
    event: neverAsked,
    previousLinks([position = -1]) {
      throw previousLinkLost(position)
    },
  }
}

function neverAsked(): never {
  throw new Error('a self-contained batch has its strings, and keeps its memory')
}
