// Events, as they are appended and as they are read.

/** A single value, or an array of values. */
export type OneOrMore<T> = T | readonly T[]
/** The bytes that the store returns, backed by an ordinary `ArrayBuffer`. */
export type Bytes = Uint8Array<ArrayBuffer>

/**
 * The shape of one kind of event. Pass a union of such shapes to `Store.open<ShopEvent>(path)` to type every call, or
 * to a single call such as `store.stream<ShopEvent>(id)`.
 */
export type EventType = {
  /** The event type, such as `'placed'`. */
  readonly fact: string
  /** The event's data. */
  readonly payload?: unknown
  /** Data about the event, such as who caused it. */
  readonly metadata?: unknown
}

/** The event type of an untyped store. Each call on such a store can take a type argument of its own. */
// biome-ignore lint/suspicious/noExplicitAny: only `any` makes a typed store assignable to an untyped one
export type AnyEvents = any

/** The event type that a store's calls use by default: `Events`, or {@link EventType} if the store is untyped. */
export type StoreEvents<Events extends EventType> = 0 extends 1 & Events ? EventType : Events

/** Marks the member of an event union that describes an erased event. Such an event can be read, but not appended. */
export type ErasedMarker = { readonly '~erased': true }

/**
 * The type of `event.erased`. It is `true` or `false` for a fact that is declared personal, and otherwise `boolean`.
 */
type IsErased<E> = '~erased' extends keyof E
  ? unknown extends E['~erased']
    ? boolean
    : E['~erased'] extends true
      ? true
      : false
  : boolean

/** The type of the member `K` of `E`, or `undefined` if there is none. */
export type MemberType<E, K extends PropertyKey> = K extends keyof E ? E[K] : undefined
/** An object with only the member `K` of `E`. If `E` has no such member, the object must not have it either. */
type MemberOrAbsent<E, K extends string> = K extends keyof E
  ? Pick<E, K>
  : { readonly [P in K]?: undefined }
type Collection = ReadonlyMap<unknown, unknown> | ReadonlySet<unknown>
/** Temporal values are matched by their tag, because a program's `lib` may not declare them. */
type DateOrTemporal = Date | { readonly [Symbol.toStringTag]: `Temporal.${string}` }
/** Includes `true` if a type has a date, a `Map` or a `Set` within its first levels. The limit lets a type be recursive. */
export type HasRefused<T, Levels extends 0[] = []> = 0 extends 1 & T
  ? false
  : T extends DateOrTemporal
    ? true
    : Levels['length'] extends 5
      ? false
      : T extends Uint8Array | { toJSON: (...rest: never) => unknown }
        ? false
        : T extends Collection
          ? true
          : T extends readonly (infer Item)[]
            ? HasRefused<Item, [0, ...Levels]>
            : T extends object
              ? HasRefused<T[keyof T], [0, ...Levels]>
              : false
/** A type with strings in place of its dates, and without its maps and sets, because an append refuses all three. */
type WithoutRefused<T> = true extends HasRefused<T> ? RefusedReplaced<T> : T
type RefusedReplaced<T> = T extends DateOrTemporal
  ? string
  : T extends Collection
    ? never
    : T extends readonly (infer Item)[]
      ? readonly WithoutRefused<Item>[]
      : { [K in keyof T]: WithoutRefused<T[K]> }
/** The `payload` member that `append()` accepts. For a schema, that is its input type, not its output type. */
type AppendedPayload<E> = E extends ErasedMarker
  ? never
  : '~input' extends keyof E
    ? PayloadMember<E['~input'] extends readonly [infer I] | undefined ? I : never>
    : WithoutRefused<MemberOrAbsent<E, 'payload'>>
/** A `payload` member, which is optional if it may be `undefined`. */
type PayloadMember<P> = undefined extends P ? { readonly payload?: P } : { readonly payload: P }

/**
 * The version that an entity must have for an append to succeed.
 *
 * - `'any'`: there is no check.
 * - `'none'`: the entity must have no events, and none that have expired, so that a name can be claimed only once.
 * - `'exists'`: it must have at least one event.
 * - A number: its newest event must have exactly this version. -1 stands for no visible events, so `expect: await store.version(entity)` always works.
 */
export type ExpectedVersion = 'any' | 'none' | 'exists' | number

/**
 * An event time: a `Date`, or up to 64 bytes that are compared byte by byte. A `Date` is stored as nanoseconds since
 * 1970, in a big-endian unsigned 64-bit integer, which is also the format of the store's own clock.
 */
export type ClockInput = Uint8Array | Date

/** The fields of a new event other than its `fact`, `payload` and `metadata`. */
export interface Envelope {
  /**
   * The stream id: the thing that the event is about, such as `'order:1'`. It has 1 to 1024 bytes, with no NUL and no
   * trailing `*`.
   */
  readonly entity: string
  /**
   * Where the event belongs in a hierarchy such as tenants or regions, as a path like `'org:acme/team:eng'`. It has up
   * to 1024 bytes, with no NUL and no trailing `*`. Default: `''`.
   */
  readonly scope?: string | undefined
  /** When the event occurred. A `Date` must be within the years 1970 to 2554. Default: the current time. */
  readonly clock?: ClockInput | undefined
  /**
   * A UUID that serves as an idempotency key, so that repeating the append stores nothing twice. Set it on all events
   * of an append, or on none. {@link uuidFrom} derives one from any text. Default: a new UUIDv7.
   */
  readonly id?: string | undefined
  /** Labels by which filters can find the event: up to 64 distinct strings of 1 to 256 bytes each. */
  readonly tags?: readonly string[] | undefined
  /**
   * The media type of the payload, of up to 256 bytes. It determines how `event.payload` is decoded. Default:
   * `text/plain` for a string, `application/octet-stream` for bytes, `application/json` for any other value, and `''`
   * without a payload.
   */
  readonly contentType?: string | undefined
  /**
   * The version that the entity must have just before this event, counting earlier events of the same append. Default:
   * `'any'`.
   */
  readonly expect?: ExpectedVersion | undefined
  /**
   * Encrypts the payload with the data key of a subject, so that {@link Store.erase} can make it unreadable. It is
   * meant for facts that are not declared in `encryption.personal`. On a declared fact, it must agree with the
   * declaration. Requires the store's option `encryption`.
   */
  readonly encrypt?: Encrypt | undefined
}

/**
 * An event to append: the fields of {@link Envelope}, and these three.
 *
 * - `fact` is the event type, of 1 to 256 bytes.
 * - `payload` is an optional JSON value, string or `Uint8Array`.
 * - `metadata` is an optional JSON value or `Uint8Array`.
 *
 * Values that JSON would change or drop without notice, such as `NaN`, a `Date` or a `Map`, are rejected.
 * `docs/reference/appending.md` lists them.
 */
export type NewEvent<E extends EventType = EventType> = E extends EventType
  ? Envelope & { readonly fact: E['fact'] } & AppendedPayload<E> &
      WithoutRefused<MemberOrAbsent<E, 'metadata'>>
  : never

/**
 * A token for resuming a read or subscription after an event. Unlike a position, it detects that the log was replaced
 * by an older backup.
 *
 * It consists of the event's position in 16 digits, a colon, and the first 16 hexadecimal digits of its chain hash.
 * Checkpoints therefore sort in log order as strings. `''` is the checkpoint before the first event.
 */
export type Checkpoint = string

/**
 * The members of a stored event. In your own code, refer to it as {@link RecordedEvent}.
 *
 * An event is a view of the batch in which it was read, and decodes each field on demand. You can print, compare and
 * spread it. To clone it or post it to a thread, pass `{ ...event }`. It keeps its batch of up to 1 MiB in memory, so
 * call `detach()` if you keep it for long.
 *
 * Byte fields share the batch's buffer. Do not change or transfer them, except for the copy that `bytes()` returns.
 */
export interface EventView<F extends string, P, M, Erased = boolean> {
  /** The event's place in the whole log. Positions start at 0, and increase by one with each event. */
  readonly position: number
  /** The event's place in its entity's stream. Versions start at 0, and increase by one with each event. */
  readonly version: number
  /** The stream id. */
  readonly entity: string
  /** The event type. */
  readonly fact: F
  /** The scope, or `''` if the event has none. */
  readonly scope: string
  /** The event time as bytes, or whatever other ordering value was appended as its clock. */
  readonly clock: Bytes
  /** The clock as a date, rounded down to the millisecond. It is `undefined` if the clock is not an 8-byte time. */
  readonly occurredAt: Date | undefined
  /** The event's UUID, in lower case. */
  readonly id: string
  /** The event's tags, in a frozen array that is sorted bytewise. */
  readonly tags: readonly string[]
  /** The media type of the payload, or `''` if the event has no payload. */
  readonly contentType: string
  /**
   * When the store began to write the event, to the millisecond. Events that are committed together share this time. It never
   * decreases from one position to the next.
   */
  readonly recordedAt: Date
  /** When the store wrote the event, in microseconds since 1970. */
  readonly recordedAtUs: number
  /**
   * The payload. Depending on the content type, it is a JSON value, a string or bytes, and it is `undefined` if the
   * event has none. It is decrypted, decoded and upcast when you first access it.
   *
   * @throws {TetralogError} `ERR_PAYLOAD_DECODE` if the stored bytes are not valid for the content type, `ERR_UPCAST`
   *   if the store's `upcast` function throws, or `ERR_KEY` if the payload is encrypted and the store has no key for
   *   it.
   */
  readonly payload: P
  /**
   * The metadata: a JSON value, bytes or `undefined`.
   *
   * @throws {TetralogError} `ERR_PAYLOAD_DECODE` if the stored bytes cannot be decoded.
   */
  readonly metadata: M
  /** Whether {@link Store.redact} has removed any of the event's payload, metadata or tags. */
  readonly redacted: boolean
  /** The subject whose data key encrypts the payload, or `undefined` if the payload is not encrypted. */
  readonly subject: string | undefined
  /**
   * Whether the event's subject has been erased. `payload` then has only the fields that were not encrypted, or is
   * `undefined` if there are none. For a fact that is declared personal, checking this narrows the type of `payload`.
   */
  readonly erased: Erased
  /**
   * Returns a copy of the payload's stored bytes, whatever the content type. It never fails, and neither decrypts nor
   * upcasts.
   */
  bytes(): Bytes
  /**
   * Returns the stored payload as text, whatever the content type. It neither decrypts nor upcasts.
   *
   * @throws {TetralogError} `ERR_PAYLOAD_DECODE` if it is not valid UTF-8.
   */
  text(): string
  /**
   * Returns the stored payload parsed as JSON, whatever the content type. It neither decrypts nor upcasts.
   *
   * @throws {TetralogError} `ERR_PAYLOAD_DECODE` if it is not valid JSON.
   */
  json(): unknown
  /** Returns the stored payload parsed as JSON, and typed as `T`. The type is not checked. */
  json<T>(): T
  /**
   * A token that you can pass as `after` to continue a read or subscription after this event. Unlike `position`, it
   * detects that an older backup has been restored.
   */
  readonly checkpoint: Checkpoint
  /** The event's 32-byte hash in its entity's hash chain. */
  readonly link: Bytes
  /**
   * The chain hash of the entity's previous event, or 32 zero bytes for version 0.
   *
   * @throws {TetralogError} `ERR_CORRUPT` if the previous event is damaged.
   */
  readonly previousLink: Bytes
  /**
   * Returns a copy of the event that does not keep its batch in memory. The copy's byte fields have buffers of their
   * own.
   *
   * @throws {TetralogError} `ERR_CORRUPT` if the entity's previous event is damaged.
   */
  detach(): this
  /**
   * Returns the event as JSON values. Its payload is upcast, but an encrypted one stays encrypted.
   *
   * @throws {TetralogError} `ERR_CORRUPT` if the entity's previous event is damaged.
   */
  toJSON(): EventJson
}

/**
 * A stored event, with the members of {@link EventView}. If `E` is a union, checking `event.fact` narrows the type of
 * `event.payload`.
 */
export type RecordedEvent<E extends EventType = EventType> = E extends EventType
  ? EventView<E['fact'], MemberType<E, 'payload'>, MemberType<E, 'metadata'>, IsErased<E>>
  : never

/** An event as a plain object, which `event.toJSON()` returns and `JSON.stringify(event)` writes. */
export interface EventJson {
  /** The event's place in the whole log. */
  position: number
  /** The event's place in its entity's stream. */
  version: number
  /** The stream id. */
  entity: string
  /** The event type. */
  fact: string
  /** The scope, or `''` if the event has none. */
  scope: string
  /** The bytes of the clock, in hexadecimal. */
  clock: string
  /** The clock in ISO 8601, with microseconds. Present only if the clock is an 8-byte time. */
  occurredAt?: string
  /** The event's UUID. */
  id: string
  /** The event's tags. */
  tags: string[]
  /** When the store wrote the event, in ISO 8601 with microseconds. */
  recordedAt: string
  /** The media type of the payload. */
  contentType: string
  /** The payload, which is upcast but not decrypted. Bytes are written as `{ base64 }`. */
  payload?: unknown
  /**
   * Present only if `upcast` has changed the payload. Imports and `verifyLinks()` use this payload instead. The `checksum` is that of the other
   * payload, so that an import can refuse an edit which it would lose.
   */
  stored?: { payload?: unknown; checksum?: string }
  /** The metadata. Bytes are written as `{ base64 }`. */
  metadata?: unknown
  /** Present if the metadata is JSON with a member `base64`, which an import might take for bytes. */
  metadataIs?: 'json'
  /** Present only if any of the payload, metadata or tags was redacted. */
  redacted?: true
  /** The event's chain hash, in hexadecimal. */
  link: string
  /** The chain hash of the entity's previous event, in hexadecimal. */
  previousLink: string
}

/** How to encrypt the payload of a single event. */
export interface Encrypt {
  /**
   * The id of the person whom the payload is about. It is stored unencrypted, so use an opaque id rather than a name or
   * address. It has up to 255 bytes, and otherwise follows the rules for entity names.
   */
  readonly subject: string
  /** The top-level fields of a JSON object to leave unencrypted. Filters can see them, and they survive an erasure. */
  readonly except?: readonly string[] | undefined
}
