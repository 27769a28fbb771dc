// New and stored events.
import type { Encrypt } from './keys.js'

export type OneOrMore<T> = T | readonly T[]
export type Bytes = Uint8Array<ArrayBuffer>

/** The shape of a domain event. A union of such shapes types a call, as in `store.stream<OrderEvent>(id)`. */
export type EventType = {
  readonly fact: string
  readonly payload?: unknown
  readonly metadata?: unknown
}

/** The events of a store that was opened without a type of its own. Its calls take a type argument. */
// biome-ignore lint/suspicious/noExplicitAny: only `any` lets a store with types fit where any store is wanted
export type AnyEvents = any

/** The events that the calls of a store have by default. */
export type Own<Events extends EventType> = 0 extends 1 & Events ? EventType : Events

/** Marks the member of a union of events that describes an erased event. It can be read, but not appended. */
export type ErasedMember = { readonly '~erased': true }

/** The type of `erased`. Only a declared fact has a member for each of its values. */
type IsErased<E> = '~erased' extends keyof E
  ? unknown extends E['~erased']
    ? boolean
    : E['~erased'] extends true
      ? true
      : false
  : boolean

export type Value<E, K extends PropertyKey> = K extends keyof E ? E[K] : undefined
type Field<E, K extends string> = K extends keyof E ? Pick<E, K> : { readonly [P in K]?: undefined }
/** The payload that `append()` takes. A schema may take another one than it yields. */
type Payload<E> = E extends ErasedMember
  ? never
  : '~input' extends keyof E
    ? Given<E['~input'] extends readonly [infer I] | undefined ? I : never>
    : Field<E, 'payload'>
type Given<P> = undefined extends P ? { readonly payload?: P } : { readonly payload: P }

/**
 * The expected version, which an entity must have for an append to succeed. `'none'` means no event yet, `'exists'` at least
 * one, and a number exactly this version. -1 is the same as `'none'`, so `expect: await store.version(entity)` works.
 */
export type ExpectedVersion = 'any' | 'none' | 'exists' | number

/**
 * A clock: up to 64 bytes, which are compared bytewise, or a Date. A Date becomes big-endian u64 nanoseconds since
 * 1970, the scale of the store's own clock.
 */
export type ClockInput = Uint8Array | Date

/** The fields of every new event besides its fact (event type), payload and metadata. */
export interface Envelope {
  /** The stream id: what the event is about. 1 to 1024 bytes of UTF-8, with no NUL and no trailing `*`. */
  readonly entity: string
  /** A hierarchical namespace, such as a tenant or region: a path of up to 1024 bytes, separated by `/`. Default: `''`. */
  readonly scope?: string | undefined
  /** The event time. Default: the current time, in nanoseconds. */
  readonly clock?: ClockInput | undefined
  /**
   * Any UUID, used as an idempotency key: appending the same ids again is harmless. All events of a batch have one, or none
   * has.
   */
  readonly id?: string | undefined
  /** A set of up to 64 strings of 1 to 256 bytes. It is kept sorted bytewise. */
  readonly tags?: readonly string[] | undefined
  /** Up to 256 bytes. Default: derived from the payload. */
  readonly contentType?: string | undefined
  /** The version that the entity must have before this event. Earlier events of the batch count. */
  readonly expect?: ExpectedVersion | undefined
  /** Encrypts the payload with the data key of a subject, which `erase()` destroys. Needs the store's option `encryption`. */
  readonly encrypt?: Encrypt | undefined
}

/**
 * An event to append. A string payload is stored as text/plain, bytes as application/octet-stream, and any other JSON
 * value as application/json. Each is read back as it was given. Metadata is a JSON value or bytes.
 */
export type NewEvent<E extends EventType = EventType> = E extends EventType
  ? Envelope & { readonly fact: E['fact'] } & Payload<E> & Field<E, 'metadata'>
  : never

/**
 * A resume token: the 16 digits of an event's position, a colon, and the first 16 hexadecimal digits of its chain hash. Later
 * checkpoints sort as greater strings. `''` is the checkpoint before the first event.
 */
export type Checkpoint = string

/**
 * A stored event. It is a lazy view over the batch that it was read with, and stays valid for ever.
 *
 * Events can be compared as they are. To spread, clone or post one, use `toJSON()`, because its fields are getters of
 * the prototype. An event keeps its batch of about 1 MiB in memory; `detach()` copies it out.
 */
export interface EventView<F extends string, P, M, Erased = boolean> {
  /** The global position in the log, from 0, without gaps. */
  readonly position: number
  /** The revision within its entity's stream, from 0, without gaps. */
  readonly version: number
  /** The stream id. */
  readonly entity: string
  /** The event type. */
  readonly fact: F
  /** The hierarchical namespace; `''` if it has none. */
  readonly scope: string
  /** The event time, or another value that orders events. */
  readonly clock: Bytes
  /** The clock as a date, rounded down to the millisecond; `undefined` if the clock is not an 8-byte time. */
  readonly occurredAt: Date | undefined
  /** A UUID in lower case. */
  readonly id: string
  /** The event's tags. */
  readonly tags: readonly string[]
  /** `''` if there is no payload. */
  readonly contentType: string
  /** The time when the store wrote it, to the millisecond. It never decreases from one position to the next. */
  readonly recordedAt: Date
  /** The same, in microseconds since 1970. */
  readonly recordedAtUs: number
  /**
   * The payload as it was appended. By content type it is a JSON value, a string or bytes; `undefined` if it was left
   * out. It is decoded, and decrypted, when it is first read.
   *
   * @throws {TetralogError} ERR_PAYLOAD_DECODE if the stored bytes do not fit the content type; ERR_UPCAST if the store's
   * `upcast` fails; ERR_KEY if it is encrypted, and the store has no key for it.
   */
  readonly payload: P
  /** The metadata as it was appended: a JSON value, bytes or `undefined`. */
  readonly metadata: M
  /** Whether payload and metadata, or some of their fields, were removed by `redact()`. */
  readonly redacted: boolean
  /** The subject whose data key has encrypted the payload; `undefined` if it is not encrypted. */
  readonly subject: string | undefined
  /**
   * Whether its subject was erased. `payload` is then `undefined`, or has only the fields that were left clear. For a fact that
   * is declared personal, checking it narrows the type of `payload`.
   */
  readonly erased: Erased
  /** Returns a copy of the stored bytes of the payload, for any content type. Never fails. */
  bytes(): Bytes
  /**
   * Returns the stored payload as text.
   *
   * @throws {TetralogError} ERR_PAYLOAD_DECODE if it is not valid UTF-8.
   */
  text(): string
  /**
   * Returns the stored payload, parsed as JSON.
   *
   * @throws {TetralogError} ERR_PAYLOAD_DECODE if it is not valid JSON.
   */
  json(): unknown
  /** Returns the stored payload, parsed as JSON, as a type that you vouch for. */
  json<T>(): T
  /**
   * A resume token, for a program that works through the log and continues later. A read that continues `after` it detects a
   * log that has diverged because an older backup was restored.
   */
  readonly checkpoint: Checkpoint
  /** The event's hash in its entity's hash chain, 32 bytes. */
  readonly link: Bytes
  /** The chain hash of the entity's previous event. For version 0 it is 32 zero bytes. */
  readonly previousLink: Bytes
  /** Returns a copy that keeps no batch in memory. Its byte fields own their ArrayBuffers. */
  detach(): this
  /** Returns a plain object, with clock and chain hashes in hex, bytes as `{ base64 }`, and times with microseconds. */
  toJSON(): EventJson
}

export type RecordedEvent<E extends EventType = EventType> = E extends EventType
  ? EventView<E['fact'], Value<E, 'payload'>, Value<E, 'metadata'>, IsErased<E>>
  : never

/** An event as a plain object, as `JSON.stringify(event)` writes it. */
export interface EventJson {
  position: number
  version: number
  entity: string
  fact: string
  scope: string
  clock: string
  /** The time of the clock, with microseconds. Present only if it has one. */
  occurredAt?: string
  id: string
  tags: string[]
  recordedAt: string
  contentType: string
  payload?: unknown
  metadata?: unknown
  /** Present only if payload, metadata or tags were redacted. */
  redacted?: true
  link: string
  previousLink: string
}
