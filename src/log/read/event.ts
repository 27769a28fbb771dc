// Implements events as lightweight views of their batch. Each field is decoded only when it is read.
import { type InspectOptions, inspect } from 'node:util'
import { upcastFailed } from '../../base/errors.js'
import { strictMethods } from '../../base/validate/arity.js'
import { nsOfClock } from '../../base/validate/clock.js'
import { syncResult } from '../../base/validate/options.js'
import { isoTime, NS_PER_MS } from '../../base/validate/time.js'
import { BATCH, METADATA_KIND, PAYLOAD_KIND, ROW } from '../../native/layouts.js'
import type {
  Bytes,
  Checkpoint,
  EventJson,
  EventView,
  RecordedEvent,
  Upcast,
} from '../../types/index.js'
import { checkpointOf } from '../codec/checkpoint.js'
import { decodeJson, decodeText, parseStored } from '../codec/payload.js'
import type { DataKey } from '../personal/codec/envelope.js'
import { noteUse } from '../personal/read/key-use.js'
import {
  decryptedContent,
  decryptedPayload,
  opensAt,
  subjectAt,
  WITHHELD,
} from '../personal/read/payloads.js'
import { type BatchSource, batchOf, type DecodedBatch, type EventBatch } from './batch.js'

const UNREAD = Symbol('unread')

/**
 * Examines a payload when it is first read, and returns the error that reading it throws, if any. Until then it takes
 * the payload's place in the event, so events that are not checked are no larger.
 */
export class PayloadCheck {
  readonly examine: (event: RecordedEvent, payload: unknown) => Error | undefined
  /** Set in the check that replaces a refused payload. */
  readonly refusal: Error | undefined

  constructor(examine: PayloadCheck['examine'], refusal?: Error) {
    this.examine = examine
    this.refusal = refusal
  }
}

/** Makes the next read of an event's payload run a check. */
export let checkOnRead: (event: RecordedEvent, check: PayloadCheck) => void
/** Returns the error that a check has thrown, which the reader may have caught. */
export let refusalOf: (event: RecordedEvent) => Error | undefined

/** An event as exports need it, with payload and metadata as they are stored. */
export interface StoredFields {
  /** The fields of its toJSON(), without payload and metadata. */
  readonly fields: EventJson
  /** One of `PAYLOAD_KIND`. */
  readonly kind: number
  readonly payload: Bytes
  /** One of `METADATA_KIND`. */
  readonly metadataKind: number
  readonly metadata: Bytes
}

export let storedFields: (event: RecordedEvent) => StoredFields
/** Returns only the bytes, without the cost of the other fields. */
export let storedBytes: (event: RecordedEvent) => Pick<StoredFields, 'payload' | 'metadata'>
/** Returns the length of payload and metadata together. */
export let contentBytes: (event: RecordedEvent) => number
/** Whether a value is an event that was read from a store. */
export let isStoredEvent: (value: object) => value is RecordedEvent

/**
 * Returns a fresh view of an event as it is stored, ignoring changes that the program made to its decoded payload or
 * metadata.
 */
export let asStored: (event: RecordedEvent) => RecordedEvent

/** Whether the store has generated an event's id. A purge frees such an id. */
export let hasGeneratedId: (event: RecordedEvent) => boolean

/** Whether an event has an ASCII tag. This is cheaper than reading `tags`. */
export let hasTag: (event: RecordedEvent, tag: string) => boolean

/** Returns an event's payload, decrypted if necessary, as `upcast` would receive it. */
export let payloadBeforeUpcast: (event: RecordedEvent) => unknown

/** Returns the data key that an encrypted event was read with. */
export let keyOfEvent: (event: RecordedEvent) => DataKey | undefined
export let setKeyOfEvent: (event: RecordedEvent, key: DataKey) => void
/** Whether a key opens the envelope of an encrypted event. */
export let opensWith: (event: RecordedEvent, key: DataKey) => boolean
/** Decrypts a payload with the key that its event was read with, and returns its content type and bytes. */
export let plaintextOf: (event: RecordedEvent) => ReturnType<typeof decryptedContent>

class LogEvent implements EventView<string, unknown, unknown> {
  #batch: EventBatch
  #row: number
  readonly #position: number
  #payload: unknown = UNREAD
  #metadata: unknown = UNREAD
  #tags: readonly string[] | undefined

  constructor(batch: EventBatch, row: number) {
    this.#batch = batch
    this.#row = row
    this.#position = batch.view.getFloat64(row + ROW.position, true)
  }

  /**
   * Returns the batch, after reading the event again if the program has detached the batch's memory. This is a method
   * because V8 leaves compiled code for every call of a private getter.
   */
  #intact(): EventBatch {
    if (!this.#batch.hasMemory) this.#readAgain()
    return this.#batch
  }

  #readAgain(): void {
    ;[this.#batch, this.#row] = this.#batch.again(this.#position, this.#row)
    if (this.#payload instanceof Uint8Array) this.#payload = UNREAD
    if (this.#metadata instanceof Uint8Array) this.#metadata = UNREAD
  }

  get redacted(): boolean {
    return this.#intact().isRedacted(this.#row)
  }

  get subject(): string | undefined {
    return subjectAt(this.#intact(), this.#row)
  }

  get erased(): boolean {
    const key = this.#intact().keyOf(this.#row)
    return key?.isErased === true
  }

  #f64(field: number): number {
    return this.#intact().view.getFloat64(this.#row + field, true)
  }

  #u32(field: number): number {
    return this.#intact().view.getUint32(this.#row + field, true)
  }

  get position(): number {
    return this.#position
  }

  get version(): number {
    return this.#f64(ROW.version)
  }

  get entity(): string {
    return this.#intact().string(this.#row, ROW.entity)
  }

  get fact(): string {
    return this.#intact().string(this.#row, ROW.fact)
  }

  get scope(): string {
    return this.#intact().string(this.#row, ROW.scope)
  }

  get clock(): Bytes {
    return this.#intact().clock(this.#row)
  }

  get occurredAt(): Date | undefined {
    const { clock } = this
    return clock.length === 8 ? new Date(Number(nsOfClock(clock) / NS_PER_MS)) : undefined
  }

  get id(): string {
    return this.#intact().id(this.#row)
  }

  get tags(): readonly string[] {
    this.#tags ??= this.#intact().tags(this.#row)
    return this.#tags
  }

  get contentType(): string {
    return this.#intact().string(this.#row, ROW.contentType)
  }

  get recordedAt(): Date {
    return new Date(Math.floor(this.recordedAtUs / 1000))
  }

  get recordedAtUs(): number {
    return this.#f64(ROW.recordedAtUs)
  }

  get payload(): unknown {
    const batch = this.#intact()
    const known = this.#payload
    if (known === UNREAD || known instanceof PayloadCheck) {
      const check = known === UNREAD ? undefined : known
      if (check?.refusal !== undefined) throw check.refusal
      const { upcast } = batch
      this.#payload = this.#decodePayload(batch, batch.encoding(this.#row))
      if (upcast !== undefined) this.#upcast(upcast, known)
      if (check !== undefined) this.#examine(check)
    } else {
      // Another attempt may have decrypted it. For an erased key, that may or may not have been before the erasure.
      const key = batch.keyOf(this.#row)
      if (key !== undefined && key !== WITHHELD) noteUse(key.isErased ? 'anybody' : key)
    }
    return this.#payload
  }

  #examine(check: PayloadCheck): void {
    const refusal = check.examine(this as RecordedEvent, this.#payload)
    if (refusal === undefined) return
    this.#payload = new PayloadCheck(check.examine, refusal)
    throw refusal
  }

  /** `unread` is what stands for the payload if `upcast` throws. */
  #upcast(upcast: Upcast, unread: unknown): void {
    const stored = this.#payload
    if (stored === undefined && this.erased) return
    try {
      const payload = syncResult(upcastOf(this as RecordedEvent, upcast), 'options.upcast')
      this.#payload = payload === undefined ? stored : payload
    } catch (error) {
      // Reset the cache, so that the next access throws too.
      this.#payload = unread
      throw error
    }
  }

  #storedPayload(): unknown {
    const batch = this.#intact()
    return this.#decodePayload(batch, batch.kind(this.#row))
  }

  #decodePayload(batch: EventBatch, encoding: number): unknown {
    switch (encoding) {
      case PAYLOAD_KIND.bytes:
        return batch.payload(this.#row)
      case PAYLOAD_KIND.none:
        return undefined
      case PAYLOAD_KIND.json:
        return parseStored(batch.asciiPayload(this.#row) ?? this.text(), this)
      case PAYLOAD_KIND.text:
        return this.text()
      default:
        return decryptedPayload(batch, this.#row, this)
    }
  }

  get metadata(): unknown {
    if (this.#metadata === UNREAD) this.#metadata = this.#decodeMetadata()
    return this.#metadata
  }

  #decodeMetadata(): unknown {
    const kind = this.#intact().metadataKind(this.#row)
    if (kind === METADATA_KIND.none) return undefined
    if (kind === METADATA_KIND.bytes) return this.#intact().metadata(this.#row)
    const end = this.#u32(ROW.payloadOffset)
    return decodeJson(this.#intact().buffer, end - this.#u32(ROW.metadataLength), end, this)
  }

  bytes(): Bytes {
    return this.#intact().payload(this.#row).slice()
  }

  text(): string {
    const offset = this.#u32(ROW.payloadOffset)
    return decodeText(this.#intact().buffer, offset, offset + this.#u32(ROW.payloadLength), this)
  }

  json(): unknown
  json<T>(): T
  json(): unknown {
    const offset = this.#u32(ROW.payloadOffset)
    return decodeJson(this.#intact().buffer, offset, offset + this.#u32(ROW.payloadLength), this)
  }

  get checkpoint(): Checkpoint {
    return checkpointOf(this.position, this.link)
  }

  get link(): Bytes {
    return this.#intact().link(this.#row)
  }

  get previousLink(): Bytes {
    return this.#intact().previousLink(this.#row)
  }

  detach(): this {
    const batch = this.#intact().alone(this.#row)
    const detached = new LogEvent(batch, batch.row(0))
    if (this.#payload instanceof PayloadCheck) detached.#payload = this.#payload
    return detached as this
  }

  /**
   * Turns the event's fields into own properties just before they are enumerated. Code that compares or diffs objects
   * reads this tag first. Giving every event own properties would make reading ten times slower.
   */
  get [Symbol.toStringTag](): string {
    // A frozen event cannot get properties, so its tag distinguishes it from other events.
    return LogEvent.#listFields(this) ? 'Object' : this.checkpoint
  }

  /** The same hook for Jest and Vitest, which read this property first on both sides of a comparison. */
  get asymmetricMatch(): undefined {
    LogEvent.#listFields(this)
    return undefined
  }

  /** Defines an event's fields as own properties. Returns false if it cannot have any. */
  static #listFields(event: object): boolean {
    if (!(#batch in event) || Object.hasOwn(event, 'position')) return true
    if (!Object.isExtensible(event)) return false
    Object.defineProperties(event, OWN_FIELDS)
    return true
  }

  /** Distinguishes events in comparisons that use the text of an object. */
  toString(): string {
    return this.checkpoint
  }

  toJSON(): EventJson {
    // Test runners copy an object before they print it. The copy has the fields, but not the private members.
    if (!(#batch in this)) return { ...(this as unknown as EventJson) }
    const batch = this.#intact()
    const isAsStored = batch.upcast === undefined && !batch.isEncrypted(this.#row)
    const isUnchecked = !(this.#payload instanceof PayloadCheck)
    const payload = isAsStored && isUnchecked ? this.payload : this.#storedPayload()
    return this.#toObject(payload, this.metadata, hex(this.previousLink))
  }

  #toObject(payload: unknown, metadata: unknown, previousLink: string): EventJson {
    const { clock } = this
    return {
      position: this.position,
      version: this.version,
      entity: this.entity,
      fact: this.fact,
      scope: this.scope,
      clock: hex(clock),
      ...(clock.length === 8 ? { occurredAt: isoTime(nsOfClock(clock), 6) } : undefined),
      id: this.id,
      tags: [...this.tags],
      recordedAt: isoMicroseconds(this.recordedAtUs),
      contentType: this.contentType,
      ...(payload === undefined ? undefined : { payload: plain(payload) }),
      ...(metadata === undefined ? undefined : { metadata: plain(metadata) }),
      ...(this.redacted ? { redacted: true } : undefined),
      link: hex(this.link),
      previousLink,
    }
  }

  static {
    checkOnRead = (given, check) => {
      ;(given as unknown as LogEvent).#payload = check
    }
    refusalOf = (given) => {
      const payload = (given as unknown as LogEvent).#payload
      return payload instanceof PayloadCheck ? payload.refusal : undefined
    }
    asStored = (given) => {
      const event = given as unknown as LogEvent
      return new LogEvent(event.#intact().copying, event.#row) as unknown as RecordedEvent
    }
    hasGeneratedId = (given) => {
      const event = given as unknown as LogEvent
      return event.#intact().hasGeneratedId(event.#row)
    }
    hasTag = (given, tag) => {
      const event = given as unknown as LogEvent
      return event.#intact().hasTag(event.#row, tag)
    }
    payloadBeforeUpcast = (given) => {
      const event = given as unknown as LogEvent
      const batch = event.#intact()
      return event.#decodePayload(batch, batch.encoding(event.#row))
    }
    keyOfEvent = (given) => {
      const event = given as unknown as LogEvent
      return event.#batch.keyOf(event.#row)
    }
    setKeyOfEvent = (given, key) => {
      const event = given as unknown as LogEvent
      event.#batch.setKey(event.#row, key)
    }
    opensWith = (given, key) => {
      const event = given as unknown as LogEvent
      return opensAt(event.#intact(), event.#row, event, key)
    }
    plaintextOf = (given) => {
      const event = given as unknown as LogEvent
      return decryptedContent(event.#intact(), event.#row, event)
    }
    isStoredEvent = (value): value is RecordedEvent => #batch in value
    storedBytes = (given) => {
      const event = given as unknown as LogEvent
      const batch = event.#intact()
      return { payload: batch.payload(event.#row), metadata: batch.metadata(event.#row) }
    }
    contentBytes = (given) => {
      const event = given as unknown as LogEvent
      return event.#intact().contentBytes(event.#row)
    }
    storedFields = (given) => {
      const event = given as unknown as LogEvent
      const batch = event.#intact()
      const row = event.#row
      return {
        fields: event.#toObject(undefined, undefined, hex(event.previousLink)),
        kind: batch.kind(row),
        payload: batch.payload(row),
        metadataKind: batch.metadataKind(row),
        metadata: batch.metadata(row),
      }
    }
  }

  /** Never fails, even if the payload cannot be decoded or the previous link cannot be read. */
  [inspect.custom](_depth: number, options: InspectOptions, inner: typeof inspect): string {
    if (!(#batch in this)) return inner({ ...(this as object) }, options)
    // Printing an event must not leak plaintext into logs.
    const payload = unlessItThrows(
      () => (this.#intact().isEncrypted(this.#row) ? this.#storedPayload() : this.payload),
      () => this.bytes(),
    )
    const metadata = unlessItThrows(
      () => this.metadata,
      () => this.#intact().metadata(this.#row),
    )
    const previousLink = unlessItThrows(
      () => hex(this.previousLink),
      () => '(cannot be read)',
    )
    return `Event ${inner(this.#toObject(payload, metadata, previousLink), options)}`
  }
}

strictMethods(LogEvent.prototype, ['bytes', 'text', 'json', 'detach'])

/** Returns the names of all fields and methods of an event. */
export const eventMembers = (): (string | symbol)[] => Reflect.ownKeys(LogEvent.prototype)

/** Calls `upcast`, and wraps its error in one that names the event. */
function upcastOf(event: RecordedEvent, upcast: Upcast): unknown {
  try {
    return upcast(event)
  } catch (error) {
    throw upcastFailed(event, error)
  }
}

/**
 * The fields of an event as enumerable properties. `previousLink` is omitted because `link` covers it, and `occurredAt`
 * because it is derived from `clock`.
 */
const OWN_FIELDS: PropertyDescriptorMap = Object.fromEntries(
  [
    ...['position', 'version', 'entity', 'fact', 'scope', 'clock', 'id', 'tags'],
    ...['recordedAt', 'recordedAtUs', 'contentType', 'payload', 'metadata', 'link'],
  ].map((name) => {
    const field = Object.getOwnPropertyDescriptor(LogEvent.prototype, name)
    return [name, { ...field, enumerable: true }]
  }),
)

function unlessItThrows<T, U>(read: () => T, otherwise: () => U): T | U {
  try {
    return read()
  } catch {
    return otherwise()
  }
}

function hex(bytes: Bytes): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString('hex')
}

function plain(value: unknown): unknown {
  return value instanceof Uint8Array ? { base64: Buffer.from(value).toString('base64') } : value
}

function isoMicroseconds(us: number): string {
  const ms = Math.floor(us / 1000)
  const rest = String(us - ms * 1000).padStart(3, '0')
  return new Date(ms).toISOString().replace('Z', `${rest}Z`)
}

// Keeps one event alive permanently. If a garbage collection finds no events, V8 discards all code that it optimised
// for their shape, including the program's own, and must compile it again. The class holds the event because a bundler
// would drop an unused variable.
Object.defineProperty(LogEvent, 'lasting', {
  value: decodeEvent(new Uint8Array(BATCH.bytes), {
    texts: { get: () => undefined },
    text: () => '',
    previousLinks: () => new Uint8Array(),
    event: () => new Uint8Array(),
  }),
})

/** Decodes a batch of events. */
export function decodeEvents(bytes: Uint8Array, source: BatchSource): DecodedBatch<RecordedEvent> {
  const batch = batchOf(bytes, source)
  const { count, last, head } = batch
  // A plain loop, because one that calls a function for each event takes a tenth longer.
  const items = (from: number, to: number): LogEvent[] => {
    const events: LogEvent[] = []
    for (let index = from; index < to; index++) events.push(new LogEvent(batch, batch.row(index)))
    return events
  }
  return { count, last, head, items }
}

/** Decodes a batch of exactly one event. */
export function decodeEvent(bytes: Uint8Array, source: BatchSource): RecordedEvent {
  const batch = batchOf(bytes, source)
  return eventAt(batch, batch.row(0))
}

/** Returns the event whose row is at an offset. */
export function eventAt(batch: EventBatch, row: number): RecordedEvent {
  return new LogEvent(batch, row)
}
