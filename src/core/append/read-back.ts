// The types through which a command passes its guard to the append queue, and gets its events back without reading them
// from the log.
import type { RecordedEvent } from '../../types/index.js'
import type { Guard } from './guard.js'
import type { PendingAppend } from './pending-appends.js'

/** The additional inputs and outputs of a command's append. */
export interface CommandAppend {
  readonly guard: Guard | undefined
  readonly readBack: ReadBack | undefined
  readonly signal?: AbortSignal | undefined
  /** Set once the append has its place in the queue. */
  pending?: PendingAppend | undefined
  /** Receives a copy of the packed events, if the guard has a token and they are packed during the call. */
  packed: Buffer | undefined
}

/** Asks a server to send the stored events of an append with its outcome, which spares the caller a round trip. */
export interface ReadBack {
  /** Packed filters. If they are set, the server sends only the events that match. */
  readonly filters: Uint8Array | undefined
  /** The events, if the server sent them. They may include events of neighbouring appends. */
  events: readonly RecordedEvent[] | undefined
}
