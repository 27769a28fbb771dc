// Schemas of payloads, and the types of the events that they describe.
import type { AnyEvents, Bytes, EventType } from './events.js'
import type { DeclarationOf, IfValid, Personal, WithPersonal } from './personal.js'

/**
 * A schema of any library that follows Standard Schema, as zod, valibot and arktype do. The interface is copied from
 * https://standardschema.dev, whose authors recommend that.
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

export type StandardSchemaResult<Output> =
  | { readonly value: Output; readonly issues?: undefined }
  | { readonly issues: readonly StandardSchemaIssue[] }

interface StandardSchemaIssue {
  readonly message: string
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined
}

/** An issue that a schema found in a payload. The path leads from the payload to the field. */
export interface PayloadIssue {
  readonly message: string
  readonly path: readonly PropertyKey[]
}

/** The schema of each fact's payload. */
export type Schemas = { readonly [fact: string]: StandardSchemaV1 }

type InputOf<S extends StandardSchemaV1> = NonNullable<S['~standard']['types']>['input']
type OutputOf<S extends StandardSchemaV1> = NonNullable<S['~standard']['types']>['output']

/**
 * The events that schemas describe, for folds and functions that are defined outside the store. If the store declares personal
 * data, pass that declaration too: `EventsOf<typeof schemas, typeof personal>`.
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
 * const store = await Store.memory({ schemas })
 * await store.append({ entity: 'order:1', fact: 'placed', payload: { total: 3 } })
 * console.log((await store.load(total, 'order:1')).state) // 3
 * await store.close()
 * ```
 */
export type EventsOf<S extends Schemas, P extends Personal = never> = {
  [F in keyof S & string]: WithPersonal<
    {
      readonly fact: F
      /** What is read. */
      readonly payload: Stored<OutputOf<S[F]>>
      // biome-ignore lint/suspicious/noExplicitAny: folds and functions for events with or without metadata fit then
      readonly metadata?: any
      /** What `append()` takes in place of `payload`, in a list. No event has this member. */
      readonly '~input'?: readonly [InputOf<S[F]>]
    },
    P
  >
}[keyof S & string]

/** The type of `encryption.personal` when a store is opened. The store's event type decides it, or else its schemas. */
export type CheckedPersonal<
  P,
  S extends Schemas,
  Events extends EventType = AnyEvents,
> = 0 extends 1 & Events
  ? string extends keyof S
    ? Personal
    : IfValid<P, EventsOf<S>>
  : DeclarationOf<Events>

/** What is read of a value that was stored: of a Date, which JSON has as text, a string. */
type Stored<T> = 0 extends 1 & T ? T : T extends Uint8Array ? Bytes : InJson<T>
type InJson<T> = T extends string | number | boolean | null | undefined
  ? T
  : T extends { toJSON(...rest: never): infer J }
    ? J
    : T extends object
      ? { [K in keyof T]: InJson<T[K]> }
      : T
