// Shows the events of an append to a fold before they are stored. They are decoded from the packed append, so they have
// the output of the store's schemas. Ids, times, positions and hashes are not known yet.

import { EVENT, METADATA_KIND, PAYLOAD_KIND } from '../../core/addon/layouts.js'
import type { StoreContext } from '../../core/context.js'
import { parseJson } from '../../core/loop/platform.js'
import { eventMembers, storedBytes } from '../../core/read/event.js'
import { syncResult } from '../../core/validate/options.js'
import { fieldChecks } from '../../schemas/payloads/payload-schemas.js'
import type { RecordedEvent } from '../../types/index.js'

const UNREAD = Symbol('unread')
/**
 * Thrown into an `apply` that reads a member which only the stored event has. The error is created once, because its
 * stack would be of no use.
 */
const NOT_STORED = new Error(
  'The event is not stored yet, and the state will be loaded when it is.',
)

/**
 * An event that is not stored yet. The helper methods are static, so that `apply` sees only the members of an event.
 */
export class PendingEvent {
  readonly #bytes: Buffer
  readonly #at: number
  readonly #metadataAt: number
  readonly #payloadAt: number
  readonly #end: number
  readonly #entity: string
  readonly #version: number
  readonly #context: StoreContext
  #fact: string | undefined
  #tags: readonly string[] | undefined
  #payload: unknown = UNREAD
  #metadata: unknown = UNREAD
  #needsStoredEvent = false

  /** An enumerable field, so that copying the event asks for the stored one instead of giving an empty object. */
  static readonly #POSITION: PropertyDescriptor & ThisType<PendingEvent> = {
    enumerable: true,
    get() {
      return this.#throwNotStored()
    },
  }

  private constructor(
    bytes: Buffer,
    at: number,
    entity: string,
    version: number,
    context: StoreContext,
  ) {
    this.#bytes = bytes
    this.#at = at
    this.#entity = entity
    this.#version = version
    this.#context = context
    let next = this.#startOf(EVENT.tagCount)
    for (let tags = this.#u32(EVENT.tagCount); tags > 0; tags--)
      next += 4 + bytes.readUInt32LE(next)
    this.#metadataAt = next
    this.#payloadAt = next + this.#u32(EVENT.metadataLength)
    this.#end = this.#payloadAt + this.#u32(EVENT.payloadLength)
    Object.defineProperty(this, 'position', PendingEvent.#POSITION)
  }

  #u32(field: number): number {
    return this.#bytes.readUInt32LE(this.#at + field)
  }

  /**
   * Returns the byte offset of a string field, or of the tags. The fields follow the header, in the same order as their
   * lengths in it.
   */
  #startOf(field: number): number {
    let at = this.#at + EVENT.bytes
    for (let before = EVENT.entityLength; before < field; before += 4) at += this.#u32(before)
    return at
  }

  #text(field: number): string {
    const at = this.#startOf(field)
    return this.#bytes.toString('utf8', at, at + this.#u32(field))
  }

  #throwNotStored(): never {
    this.#needsStoredEvent = true
    throw NOT_STORED
  }

  get entity(): string {
    return this.#entity
  }

  get version(): number {
    return this.#version
  }

  get fact(): string {
    this.#fact ??= this.#text(EVENT.factLength)
    return this.#fact
  }

  get scope(): string {
    return this.#text(EVENT.scopeLength)
  }

  get tags(): readonly string[] {
    this.#tags ??= this.#readTags()
    return this.#tags
  }

  /** The engine sorts tags by their bytes, and removes duplicates. */
  #readTags(): readonly string[] {
    const tags: Buffer[] = []
    for (let at = this.#startOf(EVENT.tagCount); at < this.#metadataAt;) {
      const start = at + 4
      at = start + this.#bytes.readUInt32LE(at)
      tags.push(this.#bytes.subarray(start, at))
    }
    return Object.freeze([...new Set(tags.sort(Buffer.compare).map(String))])
  }

  get redacted(): boolean {
    return false
  }

  get erased(): boolean {
    return false
  }

  get payload(): unknown {
    if (this.#payload !== UNREAD) return this.#payload
    const kind = this.#bytes[this.#at + EVENT.usualType]
    if (kind === PAYLOAD_KIND.bytes) this.#throwNotStored()
    const text =
      kind === PAYLOAD_KIND.none
        ? undefined
        : this.#bytes.toString('utf8', this.#payloadAt, this.#end)
    this.#payload = kind === PAYLOAD_KIND.json ? parseJson(text as string) : text
    const { conversions } = this.#context.session
    const upcast = conversions.convert
    try {
      const newer = upcast && syncResult(upcast(this as unknown as RecordedEvent), 'options.upcast')
      if (newer !== undefined) this.#payload = newer
    } catch {
      this.#throwNotStored()
    }
    // The payload is the output of its schema, so only an upcast can have lost a field.
    if (upcast && fieldChecks(this.#context)?.missingIn(this.fact, this.#payload) !== undefined)
      this.#throwNotStored()
    return this.#payload
  }

  get metadata(): unknown {
    const kind = this.#bytes[this.#at + EVENT.metadataKind]
    if (kind !== METADATA_KIND.json)
      return kind === METADATA_KIND.none ? undefined : this.#throwNotStored()
    if (this.#metadata === UNREAD)
      this.#metadata = parseJson(this.#bytes.toString('utf8', this.#metadataAt, this.#payloadAt))
    return this.#metadata
  }

  static {
    for (const name of eventMembers()) {
      if (Object.hasOwn(PendingEvent.prototype, name)) continue
      Object.defineProperty(PendingEvent.prototype, name, {
        get(this: PendingEvent) {
          return this.#throwNotStored()
        },
      })
    }
  }

  /** Returns the events of a packed append, or undefined if one has its own content type, as an encrypted one does. */
  static allIn(
    packed: Buffer,
    entity: string,
    version: number,
    context: StoreContext,
  ): PendingEvent[] | undefined {
    const events: PendingEvent[] = []
    for (let at = 0; at < packed.length;) {
      const event = new PendingEvent(packed, at, entity, version + events.length, context)
      if (event.#u32(EVENT.contentTypeLength) > 0) return undefined
      events.push(event)
      at = event.#end
    }
    return events
  }

  /** Whether a fold has asked for something that only the stored event has. It may have caught the error. */
  static needsStoredEvent(event: PendingEvent): boolean {
    return event.#needsStoredEvent
  }

  /** The size of the metadata and the payload. */
  static contentBytes(event: PendingEvent): number {
    return event.#end - event.#metadataAt
  }

  static hasPayloadOf(event: PendingEvent, stored: RecordedEvent): boolean {
    const { payload } = storedBytes(stored)
    return event.#bytes.compare(payload, 0, payload.length, event.#payloadAt, event.#end) === 0
  }
}
