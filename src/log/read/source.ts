// Event sources: where events get what their batches lack.

import { fromNative, previousLinkLost } from '../../base/errors.js'
import type { NativeSource } from '../../native/binding.js'
import type { Bytes, Checkpoint, Upcast } from '../../types/index.js'
import { checkpointOf } from '../codec/checkpoint.js'
import type { BatchSource } from './batch.js'
import { TextCache } from './texts.js'

/** The strings and links that the events of a store share. It lives as long as one of these events. */
export class SharedSource implements BatchSource {
  readonly texts: TextCache
  readonly upcast: Upcast | undefined
  readonly #native: NativeSource

  constructor(native: NativeSource, upcast: Upcast | undefined) {
    this.upcast = upcast
    this.#native = native
    this.texts = new TextCache((position, serial, reference) => {
      try {
        return native.text(position, serial, reference)
      } catch (error) {
        throw fromNative(error)
      }
    })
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

  /** Whether it keeps files that a compaction has replaced. */
  get isOutdated(): boolean {
    return this.#native.isOutdated
  }

  /** Lets it go, for reads that come. */
  retire(): void {
    this.#native.reportReplaced()
  }

  /** Returns the position after the event at a position as a checkpoint. -1 is the start. */
  checkpointAt(position: number): Checkpoint {
    if (position < 0) return ''
    try {
      return checkpointOf(position, this.#native.linkStart(position))
    } catch (error) {
      throw fromNative(error)
    }
  }
}

/** Returns the source for self-contained batches. It keeps nothing of the store. */
export function selfContainedSource(upcast: Upcast | undefined): BatchSource {
  return {
    upcast,
    texts: { get: neverAsked, find: neverAsked },
    event: neverAsked,
    previousLinks([position = -1]) {
      throw previousLinkLost(position)
    },
  }
}

function neverAsked(): never {
  throw new Error('a self-contained batch has its strings, and keeps its memory')
}
