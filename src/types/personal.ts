// The declaration of personal data, and what it means for the types of events.
//
// In a union of events, a declared fact has two members: the event as it was appended, and the event as an erasure leaves it.
// So whatever selects events by their fact keeps both, and a union without the second one does not fit where it can occur.
//
// Some types here have the form `(T extends unknown ? [X] : never)[0]`. If `T` is a type parameter of the application, the compiler
// then evaluates `X` with the constraint of `T`, and generic code compiles. A bare conditional type would stay unresolved.
import type { ErasedMember, EventType, EventView, Own, RecordedEvent, Value } from './events.js'

/**
 * Declares, for each fact that holds personal data, how its events are encrypted. Write a shared declaration with `as const` or
 * `satisfies Personal`, so that the compiler knows which fields outlive an erasure.
 */
export type Personal = { readonly [fact: string]: PersonalFact }

/** How the events of one fact are encrypted. */
export interface PersonalFact {
  /** Where an event names the person whom it is about: `'entity'`, or a path like `'payload.customer'` or `'metadata.user'`. */
  readonly subject: 'entity' | AnyString | Names
  /** Top-level fields of the payload that stay clear, and outlive an erasure. */
  readonly except?: Names | undefined
  /** Encrypted top-level fields that filters and conditions can match by their exact value. */
  readonly searchable?: Names | undefined
}

/** Unlike `string`, it does not absorb the literals in a union. */
type AnyString = string & {}
/** Any list of strings. The two empty alternatives make `satisfies` infer a tuple of literals. */
type Names = readonly [] | readonly ('' | AnyString)[]

/**
 * A union of events together with a declaration of personal data. An event of a declared fact has its whole payload only after a
 * check of `erased`. With schemas, use `EventsOf` instead.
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

type AfterErasure<E, P, F extends string & keyof P> = F extends unknown
  ? {
      readonly fact: F
      readonly payload: Remainder<Value<E, 'payload'>, ExceptOf<P[F]>>
      readonly metadata: Value<E, 'metadata'>
      readonly '~erased': true
      readonly '~declaration': P
    }
  : never

type ExceptOf<Fact> = Fact extends PersonalFact ? Value<Fact, 'except'> : never

/** What an erasure leaves of a payload. If the compiler does not know the list, any field may be gone. */
type Remainder<Payload, Except> = Except extends undefined | readonly []
  ? undefined
  : unknown extends Payload
    ? Payload
    : Except extends readonly [string, ...string[]]
      ? string extends Except[number]
        ? Partial<Payload>
        : Only<Payload, Except[number]>
      : Partial<Payload> | undefined

type Only<Payload, Field> = Payload extends object
  ? { [K in keyof Payload as K extends Field ? K : never]: Payload[K] }
  : never

/** The top-level fields that a payload can have. */
type FieldOf<Payload> = unknown extends Payload
  ? string
  : Payload extends Uint8Array | readonly unknown[]
    ? never
    : Payload extends object
      ? [keyof Payload] extends [never]
        ? string
        : `${keyof Payload & (string | number)}`
      : never

/** The fields of the payloads of one fact, or of all. */
type FieldIn<E extends EventType, F = string> = E extends ErasedMember
  ? never
  : [E['fact'] & F] extends [never]
    ? never
    : FieldOf<Value<E, 'payload'>>

/** Lets a name pass if the compiler knows only that it is a string. The store checks it at run time. */
type IfWidened<Name> = string extends Name ? Name : never
type Item<List> = List extends readonly (infer Name)[] ? Name : never

/** A declaration if it is right, or else what it should be, so that the compiler points at the mistake. */
export type IfValid<P, E extends EventType> = [P] extends [Valid<P, E>] ? P : NoInfer<Valid<P, E>>

/** The type that a declaration has if these events have all the facts and fields that it names. */
type Valid<P, E extends EventType> = {
  readonly [F in keyof P]: [E['fact'] & F] extends [never]
    ? 'The store has no events of this fact.'
    : ValidFact<P[F], FieldIn<E, F>>
}

type ValidFact<D, Field extends string> = {
  readonly [K in keyof D]: K extends 'subject'
    ? SubjectPath<Field> | IfWidened<Extract<D[K], string>> | readonly IfWidened<Item<D[K]>>[]
    : K extends 'except' | 'searchable'
      ? readonly (Field | IfWidened<Item<D[K]>>)[] | undefined
      : 'A fact is declared with subject, except and searchable.'
} & { readonly subject: unknown }

type SubjectPath<Field extends string> =
  | 'entity'
  | `payload.${Field}`
  | `payload.${Field}.${string}`
  | `metadata.${string}`
  | readonly ['entity']
  | readonly ['payload', Field, ...string[]]
  | readonly ['metadata', string, ...string[]]

/** Stands where a type is expected, so that the compiler's error says what to do. */
type Undeclared =
  'Add the declaration to the event type: WithPersonal<Events, typeof personal>, or EventsOf<typeof schemas, typeof personal>.'

type ErasedIn<Events extends EventType> = Extract<Own<Events>, ErasedMember>

/** The declaration that the events of a store were typed with. An untyped store takes any. */
export type DeclarationOf<Events extends EventType> = 0 extends 1 & Events
  ? Personal
  : [ErasedIn<Events>] extends [never]
    ? string extends Events['fact']
      ? never
      : Undeclared
    : IfValid<Value<ErasedIn<Events>, '~declaration'>, Events> & {
        readonly [F in Exclude<Events['fact'], ErasedIn<Events>['fact']>]?: Undeclared
      }

/** What a fold or handler for `E` gets: those events, and the store's erased events of the same facts. */
export type Delivered<Events extends EventType, E extends EventType> =
  | RecordedEvent<E>
  | (Events extends unknown
      ? [RecordedEvent<E> | ErasedViews<ErasedIn<Events>, NoInfer<E>>]
      : never)[0]

type ErasedViews<Erased, E extends EventType> = Erased extends EventType
  ? E extends { readonly fact: infer F }
    ? Erased['fact'] extends F
      ? EventView<Erased['fact'], Erased['payload'], Value<E, 'metadata'>, true>
      : never
    : never
  : never

/**
 * A message if `E` hides that the store's events of the same facts can be erased, and else `never`. A read requires it as a key
 * of its type argument.
 */
export type IgnoredErasure<Events extends EventType, E extends EventType> = (Events extends unknown
  ? [Complaint<ErasedViews<ErasedIn<Events>, E>, E>]
  : never)[0]

type Complaint<Erased, E extends EventType> = Erased extends RecordedEvent<E> ? never : Undeclared

/** Refuses a name in an event's `encrypt.except` that no payload of the store has. `Name` is inferred from the call. */
export interface KnownFields<Events extends EventType, Name> {
  readonly fact: string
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

/** The names in `encrypt.except` of one event or several. */
export type ExceptIn<Given> = Given extends readonly (infer One)[]
  ? ExceptIn<One>
  : Given extends { readonly encrypt?: infer Option }
    ? Option extends { readonly except?: infer List }
      ? Item<List>
      : never
    : never
