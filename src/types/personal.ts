// The declaration of personal data, and its effect on event types.
//
// In an event union, each fact that is declared personal has two members: the event as it was appended, and the event
// after an erasure. Selecting events by fact keeps both members, so the compiler rejects code that ignores erased
// events.
//
// Some types here have the form `(T extends unknown ? [X] : never)[0]`. When `T` is a type parameter in the
// application's code, this makes the compiler evaluate `X` with the constraint of `T`, so that generic code compiles. A
// plain conditional type would stay unresolved.
import type {
  ErasedMarker,
  EventType,
  EventView,
  MemberType,
  RecordedEvent,
  StoreEvents,
} from './events.js'

/**
 * Declares which facts hold personal data, and how each is encrypted. If you keep the declaration in a variable, write
 * it with `as const` or `satisfies Personal`, so that the compiler can tell which fields survive an erasure.
 */
export type Personal = { readonly [fact: string]: PersonalFact }

/** How the events with one fact are encrypted. If it names any fields, the payload must be a JSON object. */
export interface PersonalFact {
  /**
   * Where to find the id of the person whom an event is about: `'entity'`, or a path such as `'payload.customer'` or
   * `'metadata.user'`. The value is a string or a whole number, and is stored unencrypted. An event without one is
   * rejected.
   */
  readonly subject: 'entity' | AnyString | StringList
  /** The top-level fields of the payload to leave unencrypted. Filters can see them, and they survive an erasure. */
  readonly except?: StringList | undefined
  /**
   * The encrypted top-level fields that filters and conditions can match by exact value, through a blind index. Each
   * field uses one of the event's 64 tags, and one more for each of its values.
   */
  readonly searchable?: StringList | undefined
  /**
   * The tags that its events may have, as names or as prefixes such as `'order:*'`. Tags are never encrypted and survive
   * an erasure, so any other tag is rejected. Default: none, or all if the store had such events with tags before its
   * declaration.
   */
  readonly clearTags?: readonly string[] | undefined
}

/** Any string. Unlike `string`, it does not absorb the literal types in a union. */
type AnyString = string & {}
/** Any array of strings. The alternatives `[]` and `''` make `satisfies` infer a tuple of literal types. */
type StringList = readonly [] | readonly ('' | AnyString)[]

/**
 * Combines an event union with a declaration of personal data. The compiler then allows access to an encrypted field
 * only after you check `event.erased`. If you have schemas, use {@link EventsOf} instead.
 *
 * @example
 * ```ts
 * import { generateKey, Store, type WithPersonal } from 'tetralog'
 *
 * type UserEvent = { fact: 'registered'; payload: { email: string; plan: string } }
 * const personal = { registered: { subject: 'entity', except: ['plan'] } } as const
 *
 * await using vault = await Store.memory()
 * await using store = await Store.memory<WithPersonal<UserEvent, typeof personal>>({
 *   encryption: { keys: generateKey(), vault, personal },
 * })
 * await store.append({ entity: 'user:1', fact: 'registered', payload: { email: 'ada@example.org', plan: 'pro' } })
 * for await (const event of store.stream('user:1')) {
 *   console.log(event.payload.plan) // pro
 *   if (!event.erased) console.log(event.payload.email) // ada@example.org
 * }
 * ```
 */
export type WithPersonal<E extends EventType, P extends Personal> = [P] extends [never]
  ? E
  : P extends unknown
    ? E extends EventType
      ? [E['fact'] & keyof P] extends [never]
        ? E
        : (E & { readonly '~erased'?: false }) | AfterErasure<E, P, E['fact'] & keyof P>
      : never
    : never

/** The union member that describes an erased event, for each fact in `F`. */
type AfterErasure<E, P, F extends string & keyof P> = F extends unknown
  ? {
      readonly fact: F
      readonly payload: ErasedPayload<MemberType<E, 'payload'>, ExceptOf<P[F]>>
      readonly metadata: MemberType<E, 'metadata'>
      readonly '~erased': true
      readonly '~declaration': P
    }
  : never

type ExceptOf<Fact> = Fact extends PersonalFact ? MemberType<Fact, 'except'> : never

/** What remains of a payload after an erasure. If `Except` is not a list of literals, any field may be missing. */
type ErasedPayload<Payload, Except> = Except extends undefined | readonly []
  ? undefined
  : unknown extends Payload
    ? Payload
    : Except extends readonly [string, ...string[]]
      ? string extends Except[number]
        ? Partial<Payload>
        : PickFields<Payload, Except[number]>
      : Partial<Payload> | undefined

type PickFields<Payload, Field> = Payload extends object
  ? { [K in keyof Payload as K extends Field ? K : never]: Payload[K] }
  : never

/** The names of a payload's top-level fields. */
type FieldOf<Payload> = unknown extends Payload
  ? string
  : Payload extends Uint8Array | readonly unknown[]
    ? never
    : Payload extends object
      ? [keyof Payload] extends [never]
        ? string
        : `${keyof Payload & (string | number)}`
      : never

/** The names of the top-level payload fields of the fact `F`, or by default of all facts. */
type FieldIn<E extends EventType, F = string> = E extends ErasedMarker
  ? never
  : [E['fact'] & F] extends [never]
    ? never
    : FieldOf<MemberType<E, 'payload'>>

/** Accepts a name whose type is only `string`, which the store checks at run time. For a literal it is `never`. */
type IfWidened<Name> = string extends Name ? Name : never
type ItemOf<List> = List extends readonly (infer Name)[] ? Name : never

/** `P` if the declaration is valid. Otherwise it is the expected type, so that the compiler points at the mistake. */
export type CheckedDeclaration<P, E extends EventType> = [P] extends [ValidDeclaration<P, E>]
  ? P
  : NoInfer<ValidDeclaration<P, E>>

/** The type that a declaration has if every fact and field that it names exists in `E`. */
type ValidDeclaration<P, E extends EventType> = {
  readonly [F in keyof P]: [E['fact'] & F] extends [never]
    ? 'The store has no events of this fact.'
    : ValidFact<P[F], FieldIn<E, F>>
}

type ValidFact<D, Field extends string> = {
  readonly [K in keyof D]: K extends 'subject'
    ? SubjectPath<Field> | IfWidened<Extract<D[K], string>> | readonly IfWidened<ItemOf<D[K]>>[]
    : K extends 'except' | 'searchable'
      ? readonly (Field | IfWidened<ItemOf<D[K]>>)[] | undefined
      : K extends 'clearTags'
        ? PersonalFact[K]
        : 'A fact is declared with subject, except, searchable and clearTags.'
} & { readonly subject: unknown }

type SubjectPath<Field extends string> =
  | 'entity'
  | `payload.${Field}`
  | `payload.${Field}.${string}`
  | `metadata.${string}`
  | readonly ['entity']
  | readonly ['payload', Field, ...string[]]
  | readonly ['metadata', string, ...string[]]

/** Used in place of an expected type, so that the compiler's error message tells the user what to do. */
type MissingDeclarationMessage =
  'Add the declaration to the event type: WithPersonal<Events, typeof personal>, or EventsOf<typeof schemas, typeof personal>.'

/** The members of a store's event union that describe erased events. */
type ErasedIn<Events extends EventType> = Extract<StoreEvents<Events>, ErasedMarker>

/** The declaration of personal data that a store's event type contains. An untyped store accepts any declaration. */
export type DeclarationOf<Events extends EventType> = 0 extends 1 & Events
  ? Personal
  : [ErasedIn<Events>] extends [never]
    ? string extends Events['fact']
      ? never
      : MissingDeclarationMessage
    : CheckedDeclaration<MemberType<ErasedIn<Events>, '~declaration'>, Events> & {
        readonly [F in Exclude<
          Events['fact'],
          ErasedIn<Events>['fact']
        >]?: MissingDeclarationMessage
      }

/**
 * The event that a fold or handler for `E` receives. It includes the erased form of each fact that the store declares
 * personal.
 */
export type DeliveredEvent<Events extends EventType, E extends EventType> =
  | RecordedEvent<E>
  | (Events extends unknown
      ? [RecordedEvent<E> | ErasedViews<ErasedIn<Events>, NoInfer<E>>]
      : never)[0]

/** The recorded events for those members of `Erased` whose fact is in `E`. */
type ErasedViews<Erased, E extends EventType> = Erased extends EventType
  ? E extends { readonly fact: infer F }
    ? Erased['fact'] extends F
      ? EventView<Erased['fact'], Erased['payload'], MemberType<E, 'metadata'>, true>
      : never
    : never
  : never

/**
 * A compile-time check on the type argument of a read. It is `never` if `E` allows for the erased events that the store
 * may return. Otherwise it is a message, which the compiler shows in its error.
 */
export type ErasureCheck<Events extends EventType, E extends EventType> = (Events extends unknown
  ? [MessageUnlessCovered<ErasedViews<ErasedIn<Events>, E>, E>]
  : never)[0]

type MessageUnlessCovered<Erased, E extends EventType> =
  Erased extends RecordedEvent<E> ? never : MissingDeclarationMessage

/**
 * A compile-time check on a new event. It rejects a name in `encrypt.except` that no payload of the store has. `Name`
 * is inferred from the call.
 */
export interface ClearFieldCheck<Events extends EventType, Name> {
  /** The event type. */
  readonly fact: string
  /** The event's `encrypt`, with `except` limited to known fields. */
  readonly encrypt?:
    | {
        readonly except?:
          | readonly (
              | FieldIn<Events>
              | IfWidened<Name>
              | (Name extends unknown ? [IfWidened<Name>] : never)[0]
            )[]
          | undefined
      }
    | undefined
}

/** The field names in `encrypt.except` of an event, or of an array of events. */
export type ClearFieldsIn<Events> = Events extends readonly (infer One)[]
  ? ClearFieldsIn<One>
  : Events extends { readonly encrypt?: infer Option }
    ? Option extends { readonly except?: infer List }
      ? ItemOf<List>
      : never
    : never
