// The side of the payload hook that new events pass through. See ../payload-hook.ts.

import type { CheckedFilter } from '../read/checked-filter.js'

/** What an encoder notes about an append. */
export interface EncodedAppend {
  /** Set if encoding failed after the call. The append is then rejected with this error, unless it is a duplicate. */
  refusal?: unknown
  /** The option `signal`, which is validated together with the other options. */
  signal?: AbortSignal | undefined
  /** Must be awaited between storing the append and resolving it. */
  afterStoring?: (() => Promise<void>) | undefined
}

/** A new event whose entity and fact are valid, and whose payload has passed its schema. */
export interface EncodedEvent {
  readonly entity: string
  readonly fact: string
  readonly encrypt: unknown
  readonly contentType: unknown
  readonly payload: unknown
  readonly metadata: unknown
  readonly tags: unknown
}

/** The part of `EventPacker` that an encoder needs. */
export interface PayloadWriter {
  /** The event's name in error messages. */
  readonly argument: string
  /** Returns a payload as JSON text, or undefined if it is not an object. */
  objectText(payload: unknown, kind: number): string | undefined
}

/** Writes one event as an envelope, in the order of these methods. */
export interface EnvelopeWriter {
  /** Writes the content type of the envelope, and returns the kind of the payload inside. */
  writeType(event: EncodedEvent, writer: PayloadWriter): number
  /** Returns the tags to store. */
  tagsFor(given: unknown): unknown
  /** Writes what precedes the payload. */
  begin(): void
  /** Whether `end()` writes the payload, so that the caller need not. */
  readonly hasPayload: boolean
  /** Copies the plaintext that was written from an offset on. */
  plaintextFrom(from: number): { content: string | Uint8Array; isJson: boolean; subject: string }
  /** Encrypts what was written since `begin()`, at once or in `complete()`. Returns the envelope's length. */
  end(entity: string, fact: string, eventAt: number): number
}

/** Encodes the appends of one buffer. An offset is a place in that buffer. */
export interface EventEncoder {
  /** Whether the append that is being packed cannot wait for `complete()`. */
  isSynchronous: boolean
  /** Set if the store has keys. */
  readonly envelopes: EnvelopeWriter | undefined
  /** Whether the buffer still has plaintext, or needs something recorded. If so, it must not be handed over yet. */
  readonly hasPending: boolean

  beginAppend(owner: EncodedAppend, at: number): void
  /** Returns the filters to pack for a condition whose `after` is at an offset. */
  addCondition(
    filters: readonly CheckedFilter[],
    afterAt: number,
    argument: string,
  ): readonly CheckedFilter[]
  /** Decides how to store an event. Returns undefined if it needs no check, as in a store without personal data. */
  formOf(
    fact: string,
    encrypt: unknown,
    contentType: unknown,
    writer: PayloadWriter,
  ): EventForm | undefined
  /** Throws unless the event may be stored in that form. Its header is at `eventAt`. */
  check(event: EncodedEvent, form: EventForm, eventAt: number, writer: PayloadWriter): void
  /** Completes the header of the append, also of one that has paused. */
  endAppend(at: number, isPacked: boolean): void
  /** Continues an append that has paused, in an empty buffer. */
  resumeAppend(at: number): void
  /** Forgets what is at and after an offset, because those bytes are being discarded. */
  discardFrom(at: number): void
  /** Nothing may be packed until this resolves. It never rejects, but refuses the appends that it cannot complete. */
  complete(): Promise<void>
}

/** An event is stored as it is, is encrypted now, or is an envelope already. */
export type EventForm = 'clear' | 'encrypted' | 'copied'
