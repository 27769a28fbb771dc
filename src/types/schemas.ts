// Payload schemas, and the event types that are inferred from them.
import type { AnyEvents, Bytes, EventType, HasRefused } from './events.js'
import type { CheckedDeclaration, DeclarationOf, Personal, WithPersonal } from './personal.js'

/**
 * A schema from any library that implements Standard Schema, such as zod, valibot or arktype. This interface is copied
 * from https://standardschema.dev, as its authors recommend.
 */
export interface StandardSchemaV1<Input = unknown, Output = Input> {
  readonly '~standard': {
    readonly version: 1
    readonly vendor: string
    readonly validate: (
      value: unknown,
    ) => StandardSchemaResult<Output> | Promise<StandardSchemaResult<Output>>
    readonly types?: { readonly input: Input; readonly output: Output } | undefined
  }
}

/** The result of validating a value with a {@link StandardSchemaV1}: the output value, or the problems found. */
export type StandardSchemaResult<Output> =
  | { readonly value: Output; readonly issues?: undefined }
  | { readonly issues: readonly StandardSchemaIssue[] }

/** A problem as a {@link StandardSchemaV1} reports it. */
export interface StandardSchemaIssue {
  /** A description of the problem. */
  readonly message: string
  /** The keys that lead to the invalid value. */
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined
}

/** A problem that a schema found in a payload, as listed in the `issues` of `ERR_INVALID_ARGUMENT`. */
export interface PayloadIssue {
  /** The schema's description of the problem. */
  readonly message: string
  /** The keys that lead from the payload to the invalid field. */
  readonly path: readonly PropertyKey[]
}

/** A payload schema for each fact. Schemas must be synchronous. */
export type Schemas = { readonly [fact: string]: StandardSchemaV1 & { readonly async?: false } }

type InputOf<S extends StandardSchemaV1> = NonNullable<S['~standard']['types']>['input']
type OutputOf<S extends StandardSchemaV1> = NonNullable<S['~standard']['types']>['output']
type AcceptedInput<S extends StandardSchemaV1> =
  true extends HasRefused<OutputOf<S>>
    ? 'The schema returns a Date, a Temporal value, a Map or a Set, which an append refuses. Let it return JSON, as z.iso.datetime() and z.array() do.'
    : InputOf<S>

/**
 * The event union that a set of schemas describes. Use it to type folds and functions that you define apart from the
 * store. If the store declares personal data, pass that declaration too: `EventsOf<typeof schemas, typeof personal>`.
 *
 * `append()` accepts each schema's input type. Reads return its output type as JSON preserves it. That output must
 * have no `Date`, `Map` or `Set`.
 *
 * @example
 * ```ts
 * import { type EventsOf, type Fold, Store } from 'tetralog'
 * import * as z from 'zod'
 *
 * const schemas = { placed: z.object({ total: z.number() }), paid: z.undefined() }
 * const total: Fold<number, EventsOf<typeof schemas>> = {
 *   initial: () => 0,
 *   apply: (total, event) => (event.fact === 'placed' ? total + event.payload.total : total),
 * }
 * await using store = await Store.memory({ schemas })
 * await store.append({ entity: 'order:1', fact: 'placed', payload: { total: 3 } })
 * console.log((await store.load(total, 'order:1')).state) // 3
 * ```
 */
export type EventsOf<S extends Schemas, P extends Personal = never> = {
  [F in keyof S & string]: WithPersonal<
    {
      readonly fact: F
      /** The payload that reads return. */
      readonly payload: AfterStorage<OutputOf<S[F]>>
      // biome-ignore lint/suspicious/noExplicitAny: this accepts folds and functions with or without a metadata type
      readonly metadata?: any
      /** The payload type that `append()` accepts, wrapped in a tuple. This member exists only in the type. */
      readonly '~input'?: readonly [AcceptedInput<S[F]>]
    },
    P
  >
}[keyof S & string]

/**
 * The type that `encryption.personal` must have when a store is opened. It is checked against the store's event type if
 * you pass one, and otherwise against its schemas.
 */
export type CheckedPersonal<
  P,
  S extends Schemas,
  Events extends EventType = AnyEvents,
> = 0 extends 1 & Events
  ? string extends keyof S
    ? Personal
    : CheckedDeclaration<P, EventsOf<S>>
  : DeclarationOf<Events>

/** The type of a value after it is stored and read back. For example, a `URL` becomes a string. */
type AfterStorage<T> = 0 extends 1 & T ? T : T extends Uint8Array ? Bytes : AfterJson<T>
type AfterJson<T> = T extends string | number | boolean | null | undefined
  ? T
  : T extends { toJSON(...rest: never): infer J }
    ? J
    : T extends object
      ? { [K in keyof T]: AfterJson<T[K]> }
      : T
