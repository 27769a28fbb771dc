import type { RecordedEvent } from '../../types/index.js'
import type { Guard } from './guard.js'

/** What a command adds to its append. */
export interface CommandAppend {
  readonly guard: Guard | undefined
  readonly readBack: ReadBack | undefined
  /** Receives a copy of the packed events, if the guard has a token and they are packed during the call. */
  packed: Buffer | undefined
}

/** Asks a server to send the stored events of an append with its outcome, which spares the caller a round trip. */
export interface ReadBack {
  /** Packed filters, if only the events that match them are wanted. */
  readonly filters: Uint8Array | undefined
  /** The append's number in its queue, once it has one. */
  sequence: number
  /** The events, if the server sent them. They may include events of neighbouring appends. */
  events: readonly RecordedEvent[] | undefined
}
