// Validates and packs the events of an append, one by one.

import { isUtf8 } from 'node:buffer'
import { EVENT, EVENT_FLAG, EXPECT, METADATA_KIND, PAYLOAD_KIND } from '../addon/layouts.js'
import { encryptionMissing } from '../codec/envelope-type.js'
import { JsonText, JsonWriter } from '../codec/json.js'
import type { Packer } from '../codec/packer.js'
import { checkPayloadKind, kindOf } from '../codec/payload.js'
import { notUuid, parseUuid } from '../codec/uuid.js'
import { describe, isRecord } from '../errors/describe.js'
import { invalidArgument, limitExceeded, PAYLOAD_MAX_BYTES } from '../errors/errors.js'
import { MAX_APPEND_BYTES, MAX_BYTES_OF, MAX_TAGS } from '../limits.js'
import { parseJson } from '../loop/platform.js'
import { isStoredEvent } from '../read/event.js'
import { refuseTwoValues } from '../read/renames.js'
import type { Session } from '../read/session.js'
import { isUint8, refuseDetached } from '../validate/bytes.js'
import { isDateValue, refusedClock, writeDate } from '../validate/clock.js'
import { type Fields, hasMoreKeys, refuseUnknownKeys } from '../validate/options.js'
import { notUnicode } from '../validate/text.js'
import type { ConditionValues } from './condition-values.js'
import type { EncodedEvent, EnvelopeWriter, EventEncoder } from './event-encoder.js'
import { kindOfExpectation, NO_EXPECTATION, refusedExpectation } from './expectation.js'
import type { PayloadChecks } from './payload-checks.js'
import { ExportedPayload, schemaInputOf } from './payload-checks.js'
import { isJsonType, type SentEvent } from './repeated-payload.js'

// A payload above this size is copied in later turns of the event loop, provided that the append may pause.
const UNCOPIED_BYTES = 1024 * 1024

const KEYS = [
  'entity',
  'fact',
  'scope',
  'clock',
  'id',
  'tags',
  'contentType',
  'expect',
  'payload',
  'metadata',
  'encrypt',
] as const

/** Copies a new event and overrides some fields. A spread alone would lose getters that its class defines. */
export function withFields(event: object, fields: Fields<(typeof KEYS)[number]>): object {
  const copy: Record<string, unknown> = { ...(isStoredEvent(event) ? {} : event), ...fields }
  if (Object.getPrototypeOf(event) === Object.prototype) return copy
  for (const key of KEYS) if (key in event && !(key in copy)) copy[key] = Reflect.get(event, key)
  return copy
}

/** A large payload that belongs directly after the packed bytes, but is still in the caller's buffer. */
export interface UncopiedPayload {
  readonly bytes: Uint8Array
  readonly length: number
  readonly argument: string
}

/** The validation and encryption that a store applies to new events. */
interface EventChecks {
  readonly schemas?: PayloadChecks | undefined
  readonly sought?: ConditionValues | undefined
  readonly encoder?: EventEncoder | undefined
  readonly store?: ConvertingStore
}

type KeptEvent = { -readonly [K in keyof SentEvent]: SentEvent[K] }

export class EventPacker {
  /** The payload of the last event, if it is still to be copied. */
  uncopied: UncopiedPayload | undefined
  /** Whether large payloads may be copied after the call. */
  canDeferPayloads = false
  /** The events of the append, if they have ids, and the engine alone cannot tell whether they repeat stored ones. */
  sent: SentEvent[] | undefined
  readonly #packer: Packer
  readonly #json: JsonWriter
  readonly #maxPayloadBytes: number
  readonly #schemas: PayloadChecks | undefined
  readonly #encoder: EventEncoder | undefined
  readonly #sought: ConditionValues | undefined
  readonly #store: ConvertingStore | undefined
  #index = -1
  /** The size of the payloads and metadata so far. Names do not count, because the log stores each only once. */
  #contentBytes = 0
  #hasCommonExpect = false
  #haveIds = false
  #derivedIds: Uint8Array | undefined

  constructor(
    packer: Packer,
    maxPayloadBytes: number,
    { schemas, sought, encoder, store }: EventChecks = {},
  ) {
    this.#encoder = encoder
    this.#sought = sought
    this.#store = store
    this.#packer = packer
    this.#json = new JsonWriter(packer, maxPayloadBytes)
    this.#maxPayloadBytes = maxPayloadBytes
    this.#schemas = schemas
  }

  /**
   * Starts a new append. `hasCommonExpect` means that its options have an expected version, so its events must not.
   * `derivedIds` holds 16 bytes per event if the ids are derived from an idempotency key.
   */
  begin(hasCommonExpect: boolean, derivedIds: Uint8Array | undefined): void {
    this.#index = -1
    this.#contentBytes = 0
    this.sent = undefined
    this.#derivedIds = derivedIds
    this.#hasCommonExpect = hasCommonExpect
  }

  /** The name of the event that is being packed, for error messages. */
  get argument(): string {
    return this.#index < 0 ? 'events' : `events[${this.#index}]`
  }

  /** Writes an event, and returns its entity. */
  write(event: unknown, index: number): string {
    this.#index = index
    if (typeof event !== 'object' || event === null || Array.isArray(event)) {
      throw this.#refusedEvent(event)
    }
    const {
      entity,
      fact,
      scope,
      clock,
      id,
      tags,
      contentType,
      expect,
      metadata,
      payload: given,
      encrypt,
    } = event as Fields<(typeof KEYS)[number]>
    const read =
      2 +
      (scope === undefined ? 0 : 1) +
      (clock === undefined ? 0 : 1) +
      (id === undefined ? 0 : 1) +
      (tags === undefined ? 0 : 1) +
      (contentType === undefined ? 0 : 1) +
      (expect === undefined ? 0 : 1) +
      (given === undefined ? 0 : 1) +
      (metadata === undefined ? 0 : 1) +
      (encrypt === undefined ? 0 : 1)
    if (entity === undefined || fact === undefined || hasMoreKeys(event, read)) {
      // Catches promises, and collections that are not arrays.
      if (entity === undefined && !isRecord(event)) throw this.#refusedEvent(event)
      if (!isStoredEvent(event)) refuseUnknownKeys(event, this.argument, KEYS)
    }

    const packer = this.#packer
    packer.reserve(EVENT.bytes)
    const header = packer.at
    packer.zeros(header, EVENT.bytes)
    packer.at += EVENT.bytes
    let flags = 0
    this.#text(entity, header + EVENT.entityLength, 'entity', MAX_BYTES_OF.entity)
    this.#text(fact, header + EVENT.factLength, 'fact', MAX_BYTES_OF.fact)
    if (scope !== undefined)
      this.#text(scope, header + EVENT.scopeLength, 'scope', MAX_BYTES_OF.scope)
    if (clock !== undefined) {
      flags |= EVENT_FLAG.clockGiven
      this.#clock(clock, header + EVENT.clockLength)
    }
    const encoder = this.#encoder
    if (encoder === undefined && encrypt !== undefined)
      throw encryptionMissing(this.#path('encrypt'))
    const form = encoder?.formOf(fact as string, encrypt, contentType, this)
    const encrypts = form === 'encrypted'
    const isExported = given instanceof ExportedPayload
    const plain = isExported ? given.payload : given
    const names = this.#store?.session?.conversions.convert?.allNames?.get(fact as string)
    if (isExported) flags |= EVENT_FLAG.exported
    else if (names) refuseTwoValues(schemaInputOf(given, contentType), names, this.#path('payload'))
    const payload =
      this.#schemas === undefined
        ? plain
        : this.#validated(entity as string, fact as string, given, contentType, encrypts)
    if (this.#schemas === undefined)
      this.#sought?.refuseLists(fact as string, 'payload', payload, contentType, this)
    const encoded =
      form && ({ entity, fact, encrypt, contentType, payload, metadata, tags } as EncodedEvent)
    if (encoded) encoder?.check(encoded, form, header, this)
    let kind: number
    if (encrypts) kind = this.#envelopeHead(encoded as EncodedEvent, header)
    else {
      kind = this.#contentType(contentType, payload, header)
      if (tags !== undefined) this.#tags(tags, header + EVENT.tagCount)
    }
    const contentAt = packer.at
    if (metadata !== undefined) {
      // Two statements, because writing the metadata may replace the buffer.
      const metadataKind = this.#metadata(metadata, header + EVENT.metadataLength)
      packer.bytes[header + EVENT.metadataKind] = metadataKind
      this.#sought?.refuseLists(fact as string, 'metadata', metadata, undefined, this)
    }
    const payloadAt = packer.at
    const sent =
      id !== undefined && this.keepsEvents
        ? this.#keep(entity, fact, contentType, this.#schemas ? given : plain)
        : undefined
    if (encrypts) this.#envelope(payload, kind, header, entity as string, fact as string, sent)
    else {
      if (payload !== undefined) this.#payload(payload, kind, header + EVENT.payloadLength)
      if (sent !== undefined && form !== 'copied') this.#keepContent(sent, payload, kind, payloadAt)
    }
    this.#contentBytes += packer.at - contentAt + (this.uncopied?.length ?? 0)
    // If the first event alone is too large, the engine reports it with a more precise error.
    if (this.#contentBytes > MAX_APPEND_BYTES && index > 0)
      throw limitExceeded('events', 'bytes', MAX_APPEND_BYTES, this.#contentBytes)
    if (expect !== undefined) this.#expect(expect, header)
    if (this.#id(id, header + EVENT.id)) flags |= EVENT_FLAG.idGiven
    packer.bytes[header + EVENT.flags] = flags
    return entity as string
  }

  /** Whether a retry may be stored in other bytes than the first append, so that events with ids must be kept. */
  get keepsEvents(): boolean {
    return (this.#schemas ?? this.#encoder?.envelopes ?? this.#store?.session?.upcast) !== undefined
  }

  #keep(entity: unknown, fact: unknown, contentType: unknown, payload: unknown): KeptEvent {
    const kept = {
      entity,
      fact,
      contentType,
      payload,
      content: undefined,
      isJson: false,
    } as KeptEvent
    if (this.sent === undefined) this.sent = [kept]
    else this.sent.push(kept)
    return kept
  }

  /** Copies the payload that was packed from an offset on, because the caller may change its object. */
  #keepContent(kept: KeptEvent, payload: unknown, kind: number, from: number): void {
    const { bytes, at } = this.#packer
    if (kind === PAYLOAD_KIND.bytes) {
      kept.isJson = kept.contentType !== undefined && isJsonType(kept.contentType)
      kept.content = this.uncopied?.bytes ?? Buffer.from(bytes.subarray(from, at))
    } else if (kind === PAYLOAD_KIND.json) {
      kept.isJson = true
      kept.content =
        payload instanceof JsonText ? payload.rawJSON : bytes.toString('utf8', from, at)
    } else kept.content = (payload ?? '') as string
  }

  /** Validates a payload against its schema, and returns the schema's output. */
  #validated(
    entity: string,
    fact: string,
    given: unknown,
    contentType: unknown,
    encrypts: boolean,
  ): unknown {
    const { argument } = this
    const sought = this.#sought?.isEmpty ? undefined : this.#sought
    const before = sought?.capture(schemaInputOf(given, contentType))
    const payload = (this.#schemas as PayloadChecks).check(
      entity,
      fact,
      given,
      contentType,
      argument,
      encrypts,
    )
    sought?.refuseLists(fact, 'payload', payload, contentType, this)
    if (before !== undefined)
      sought?.refuseChanged(fact, before, schemaInputOf(payload, contentType), argument)
    return payload
  }

  #refusedEvent(value: unknown): Error {
    return invalidArgument(this.argument, `must be an event object, not ${describe(value)}`)
  }

  #path(field: string): string {
    return `events[${this.#index}].${field}`
  }

  /** Writes text at the current offset, and its length at `lengthAt`. */
  #text(value: unknown, lengthAt: number, field: string, maxBytes: number): void {
    if (typeof value !== 'string') {
      throw invalidArgument(
        this.#path(field),
        value === undefined ? 'is missing' : `must be a string, not ${describe(value)}`,
      )
    }
    if (value.length > maxBytes) throw this.#tooLarge(field, Buffer.byteLength(value), maxBytes)
    const packer = this.#packer
    const start = packer.at
    if (!packer.text(value)) throw notUnicode(this.#path(field))
    packer.view.setUint32(lengthAt, packer.at - start, true)
  }

  /** Writes bytes at the current offset, and their length at `lengthAt`. */
  #bytes(value: Uint8Array, lengthAt: number, field: string, maxBytes = PAYLOAD_MAX_BYTES): void {
    const packer = this.#packer
    const { length } = value
    if (length === 0) refuseDetached(value, this.#path(field))
    if (length > maxBytes) throw this.#tooLarge(field, length, maxBytes)
    const start = packer.at
    packer.raw(value)
    packer.view.setUint32(lengthAt, packer.at - start, true)
  }

  #tooLarge(field: string, actual: number, maxBytes = PAYLOAD_MAX_BYTES): Error {
    const limit = field === 'payload' ? this.#maxPayloadBytes : maxBytes
    return limitExceeded(this.#path(field), 'bytes', limit, actual)
  }

  #clock(clock: unknown, lengthAt: number): void {
    const packer = this.#packer
    if (isUint8(clock)) this.#bytes(clock, lengthAt, 'clock', MAX_BYTES_OF.clock)
    else if (isDateValue(clock)) {
      packer.reserve(8)
      writeDate(packer.view, packer.at, clock, this.#path('clock'))
      packer.at += 8
      packer.view.setUint32(lengthAt, 8, true)
    } else {
      throw refusedClock(clock, this.#path('clock'))
    }
  }

  /** Writes the content type, and returns the corresponding kind of payload. */
  #contentType(given: unknown, payload: unknown, header: number): number {
    const bytes = isUint8(payload)
    let kind: number
    if (given !== undefined) {
      this.#text(given, header + EVENT.contentTypeLength, 'contentType', MAX_BYTES_OF.contentType)
      kind = kindOf(given as string)
      checkPayloadKind(payload, bytes, given as string, kind, this)
      return bytes ? PAYLOAD_KIND.bytes : kind
    }
    if (payload === undefined) return PAYLOAD_KIND.none
    if (bytes) kind = PAYLOAD_KIND.bytes
    else kind = typeof payload === 'string' ? PAYLOAD_KIND.text : PAYLOAD_KIND.json
    this.#packer.bytes[header + EVENT.usualType] = kind
    return kind
  }

  /** Writes the content type and the tags of an event that will be encrypted, and returns the kind of its payload. */
  #envelopeHead(event: EncodedEvent, header: number): number {
    const envelopes = this.#encoder?.envelopes
    if (envelopes === undefined) throw encryptionMissing(this.#path('encrypt'))
    const packer = this.#packer
    const start = packer.at
    const kind = envelopes.writeType(event, this)
    packer.view.setUint32(header + EVENT.contentTypeLength, packer.at - start, true)
    const tags = envelopes.tagsFor(event.tags)
    if (tags !== undefined) this.#tags(tags, header + EVENT.tagCount)
    return kind
  }

  /** Returns a payload as JSON text, or undefined if it is not an object. The plaintext is wiped from the buffer. */
  objectText(payload: unknown, kind: number): string | undefined {
    if (kind === PAYLOAD_KIND.bytes) return objectTextOf(payload as Uint8Array)
    if (payload === undefined) return undefined
    const packer = this.#packer
    const start = packer.at
    this.#json.write(payload, 'payload', this.#index)
    const json = packer.bytes.toString('utf8', start, packer.at)
    packer.bytes.fill(0, start, packer.at)
    packer.at = start
    return json.trimStart().startsWith('{') ? json : undefined
  }

  #envelope(
    payload: unknown,
    kind: number,
    header: number,
    entity: string,
    fact: string,
    kept: KeptEvent | undefined,
  ): void {
    const envelopes = this.#encoder?.envelopes as EnvelopeWriter
    const lengthAt = header + EVENT.payloadLength
    envelopes.begin()
    const from = this.#packer.at
    if (payload !== undefined && !envelopes.hasPayload) {
      // Bytes are always copied now, however large, because they are encrypted in place.
      if (kind === PAYLOAD_KIND.bytes) this.#bytes(payload as Uint8Array, lengthAt, 'payload')
      else this.#payload(payload, kind, lengthAt)
    }
    if (kept !== undefined) Object.assign(kept, envelopes.plaintextFrom(from))
    const length = envelopes.end(entity, fact, header)
    this.#packer.view.setUint32(lengthAt, length, true)
  }

  #payload(payload: unknown, kind: number, lengthAt: number): void {
    if (kind === PAYLOAD_KIND.bytes) {
      const bytes = payload as Uint8Array
      if (bytes.length > UNCOPIED_BYTES && this.#canDefer(bytes)) this.#defer(bytes, lengthAt)
      else this.#bytes(bytes, lengthAt, 'payload')
    } else if (kind === PAYLOAD_KIND.text) {
      this.#text(payload, lengthAt, 'payload', PAYLOAD_MAX_BYTES)
    } else this.#jsonValue(payload, lengthAt, 'payload')
  }

  /** Whether bytes may be copied later. Shared memory is always copied at the call. */
  #canDefer(bytes: Uint8Array): boolean {
    return this.canDeferPayloads && bytes.buffer instanceof ArrayBuffer
  }

  /** Defers copying a payload. It is the last field of an event, so the rest can be packed without it. */
  #defer(bytes: Uint8Array, lengthAt: number): void {
    const { length } = bytes
    if (length > PAYLOAD_MAX_BYTES) throw this.#tooLarge('payload', length)
    this.#packer.view.setUint32(lengthAt, length, true)
    this.uncopied = { bytes, length, argument: this.#path('payload') }
  }

  #jsonValue(value: unknown, lengthAt: number, field: string): void {
    const packer = this.#packer
    const start = packer.at
    this.#json.write(value, field, this.#index)
    packer.view.setUint32(lengthAt, packer.at - start, true)
  }

  /** Writes the metadata, and returns its kind. */
  #metadata(metadata: unknown, lengthAt: number): number {
    if (isUint8(metadata)) {
      this.#bytes(metadata, lengthAt, 'metadata')
      return METADATA_KIND.bytes
    }
    this.#jsonValue(metadata, lengthAt, 'metadata')
    return METADATA_KIND.json
  }

  #tags(tags: unknown, countAt: number): void {
    if (!Array.isArray(tags)) {
      throw invalidArgument(
        this.#path('tags'),
        `must be an array of strings, not ${describe(tags)}`,
      )
    }
    const packer = this.#packer
    // A repeated tag counts once.
    const distinct = tags.length > MAX_TAGS ? this.#distinct(tags) : tags
    const { length } = distinct
    for (let i = 0; i < length; i++) {
      const tag: unknown = distinct[i]
      if (typeof tag !== 'string') {
        throw invalidArgument(this.#path(`tags[${i}]`), `must be a string, not ${describe(tag)}`)
      }
      if (tag.length > MAX_BYTES_OF.tag)
        throw this.#tooLarge(`tags[${i}]`, Buffer.byteLength(tag), MAX_BYTES_OF.tag)
      packer.u32(0)
      const start = packer.at
      if (!packer.text(tag)) throw notUnicode(this.#path(`tags[${i}]`))
      packer.view.setUint32(start - 4, packer.at - start, true)
    }
    packer.view.setUint32(countAt, length, true)
  }

  #distinct(tags: readonly unknown[]): unknown[] {
    const distinct = new Set<unknown>()
    for (const tag of tags)
      if (distinct.add(tag).size > MAX_TAGS)
        throw limitExceeded(this.#path('tags'), 'tags', MAX_TAGS, tags.length)
    return [...distinct]
  }

  #expect(expect: unknown, header: number): void {
    if (this.#hasCommonExpect) {
      throw invalidArgument(
        this.#path('expect'),
        "cannot be set together with the append's expect: use one of them",
      )
    }
    const packer = this.#packer
    const kind = kindOfExpectation(expect)
    if (kind === NO_EXPECTATION) throw refusedExpectation(expect, this.#path('expect'))
    packer.bytes[header + EVENT.expectKind] = kind
    if (kind === EXPECT.version) {
      packer.view.setFloat64(header + EVENT.expectVersion, expect as number, true)
    }
  }

  /**
   * Writes the id, and returns whether there is one. Either all events of an append have ids or none does, because a
   * retried append is recognised by the ids of all its events.
   */
  #id(id: unknown, at: number): boolean {
    const given = id !== undefined
    if (this.#derivedIds !== undefined) {
      if (given)
        throw invalidArgument(this.#path('id'), 'cannot be set: this append generates the ids')
      const start = this.#index * 16
      this.#packer.bytes.set(this.#derivedIds.subarray(start, start + 16), at)
      return true
    }
    if (this.#index === 0) this.#haveIds = given
    else if (given !== this.#haveIds) {
      throw invalidArgument(
        this.#path('id'),
        given
          ? 'is set, but not on the events before it: set an id on all events of an append, or on none'
          : 'is missing, but the events before it have one: set an id on all events of an append, or on none',
      )
    }
    if (given && !parseUuid(this.#packer.bytes, at, id)) throw notUuid(this.#path('id'), id)
    return given
  }
}

/** Decodes unvalidated bytes. Returns their text if it is a JSON object, and otherwise undefined. */
function objectTextOf(bytes: Uint8Array): string | undefined {
  try {
    const json = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString()
    return isUtf8(bytes) && isRecord(parseJson(json)) ? json : undefined
  } catch {
    // The parser's message would quote the plaintext.
    return undefined
  }
}

/** An append queue gets its session after it has created its first packer. */
export interface ConvertingStore {
  readonly session?: Pick<Session, 'upcast' | 'conversions' | 'onStored'> | undefined
}
