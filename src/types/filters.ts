// Filters, which select events.
import type { ClockInput, EventType, OneOrMore } from './events.js'

/**
 * A pattern that matches entities or scopes.
 *
 * - `'user:1'` matches exactly that name. An entity that ends in `*` is rejected, and so is the scope `'*'`.
 * - `{ prefix: 'user:' }` matches every name that begins with this text.
 * - For scopes, `'org:acme/*'` matches `org:acme` and everything below it, but not `org:acme2`. A scope such as
 *   `'org:acme*'` is rejected, because it would match too much.
 * - `{ exact }` matches one name, whatever its characters, so use it for a user's text.
 * - `{ glob }` is a {@link Glob}.
 */
export type Pattern = string | { readonly exact: string } | { readonly prefix: string } | Glob

/** A pattern with wildcards anywhere, such as `{ glob: 'order-*-eu' }`. */
export interface Glob {
  /**
   * The pattern, of up to 4096 bytes. `*` matches any text, including `/`. `?` matches one code point, and a backslash
   * escapes the next character.
   */
  readonly glob: string
}

/**
 * A range of event times. Clocks are compared byte by byte. A `Date` covers its whole millisecond. A date before 1970
 * sorts before every clock, and one after 2554 sorts after every clock.
 */
export interface ClockRange {
  /** The start of the range, inclusive. */
  readonly from?: ClockInput
  /** The end of the range, inclusive. */
  readonly to?: ClockInput
  /** The end of the range, exclusive. Use it instead of `to`. */
  readonly before?: ClockInput
}

/** A single value that a {@link JsonMatch} compares with a stored one. */
export type Scalar = string | number | bigint | boolean | null

/**
 * A number that is compared with all its digits, in the form that `JSON.rawJSON()` returns. In `query.filters`, bigints
 * appear in this form.
 */
export interface ExactNumber {
  /** The digits of the number, as JSON text. */
  readonly rawJSON: string
}

/**
 * The fields that a JSON payload or metadata must have. For example,
 * `{ customer: 'ada', status: ['open', 'late'], address: { city: 'Oslo' } }` requires all three fields.
 *
 * - A single value is compared with `===`, and an array means any one of its values.
 * - An object is matched field by field, down to 100 levels.
 * - If the stored value is an array of objects, one element must match all the fields, as in
 *   `{ lines: { sku: 7, count: 1 } }`. However, `{ labels: 'red' }` does not match a stored `['red']`.
 * - A `number` is compared after JavaScript has rounded the stored one, and is rejected beyond 2^53. A bigint is
 *   compared with all its digits, so use one for 64-bit ids.
 * - A name with a dot is rejected, and so is an operator such as `$gt`. For a field that really has such a name, put a
 *   backslash before the dot or the dollar sign, as in `{ 'service\\.name': 'shop' }`.
 * - `{}` and fields that are `undefined` are rejected.
 */
export interface JsonMatch {
  readonly [member: string]: Scalar | readonly (Scalar | ExactNumber)[] | JsonMatch
}

/** The operators of other databases, which a {@link JsonMatch} does not have. */
type Operator = `$${
  | ('eq' | 'ne' | 'neq' | 'gt' | 'gte' | 'lt' | 'lte' | 'in' | 'nin' | 'notIn' | 'between')
  | (
      | 'not'
      | 'and'
      | 'or'
      | 'nor'
      | 'exists'
      | 'regex'
      | 'like'
      | 'ilike'
      | 'startsWith'
      | 'endsWith'
    )
  | ('contains' | 'includes' | 'all' | 'elemMatch' | 'size' | 'mod' | 'expr' | 'where')}`

/** Lets the compiler infer the names in a {@link JsonMatch}, down to three levels. */
type NamesIn<Key extends PropertyKey, Below = unknown> = { readonly [_ in Key]?: unknown } & Below
type NestedNames<Key extends PropertyKey> = NamesIn<
  Key,
  Record<string, NamesIn<Key, Record<string, NamesIn<Key>>>>
>

/** Lets the compiler infer a filter's entities that end in a star, and its names of fields. */
interface FilterTexts<Star extends string | 0, Key extends PropertyKey> {
  readonly entity?: OneOrMore<`${Star}*`>
  readonly payload?: NestedNames<Key>
  readonly metadata?: NestedNames<Key>
}

/** The advice for each mistake. `Star` includes 0 only if nothing was inferred, as in `Parameters<>`. */
type FilterAdvice<Star extends string | 0, Key extends PropertyKey> =
  | (0 extends Star
      ? never
      : Star extends string
        ? `write { prefix: '${Star}' } instead of '${Star}*'`
        : never)
  | (Key extends Operator
      ? `'${Key}' is an operator, but a filter tests only for a value or for one of a list`
      : Key extends `${string}\\.${string}`
        ? never
        : Key extends `${string}.${string}`
          ? `write nested objects instead of '${Key}', or a backslash before the dot`
          : never)

/** Accepts anything if there is no advice. Otherwise the compiler's error shows it. `Texts` is where it infers from. */
type Refusal<Advice, Texts> = [Advice] extends [never]
  ? NonNullable<unknown>
  : { readonly mistake: Advice } & Texts

/**
 * Refuses an entity that ends in `*`, a name with a dot and an operator, if they are written out. It accepts anything else.
 * Only those texts are inferred, and not the whole filter, because the compiler could not check that in generic code.
 */
export type FilterCheck<Star extends string | 0, Key extends PropertyKey> = Refusal<
  FilterAdvice<Star, Key>,
  `${Star}*` | OneOrMore<FilterTexts<Star, Key>>
>

/** Like {@link FilterCheck}, for the options of an append. */
export type ConditionCheck<Star extends string | 0, Key extends PropertyKey> = Refusal<
  FilterAdvice<Star, Key>,
  { readonly unless?: OneOrMore<{ readonly match: OneOrMore<FilterTexts<Star, Key>> }> }
>

/**
 * Selects events. An event must match every key of the filter. Where a key has an array, the event must match one of
 * its items, so an empty array matches nothing. A key that is `undefined` is rejected, because ignoring it would match
 * too much.
 *
 * Without a secondary index, the keys `payload`, `metadata` and `id` are checked by reading every event that the other
 * keys select.
 *
 * @example
 * ```ts
 * await store.append({ entity: 'order:1', fact: 'placed', payload: { customer: 'ada', total: 3 } })
 * console.log(await store.query({ fact: 'placed', payload: { customer: 'ada' } }).count()) // 1
 * ```
 */
export interface Filter<E extends EventType = EventType> {
  /** The entity (stream id), or several. `{ prefix: 'user:' }` matches every entity with that prefix. */
  readonly entity?: OneOrMore<Pattern>
  /** The fact (event type) or a glob, or several. */
  readonly fact?: OneOrMore<E['fact'] | Glob>
  /** The scope, or several. `'org:acme/*'` matches that scope and everything below it. */
  readonly scope?: OneOrMore<Pattern>
  /** A range for the event time. */
  readonly clock?: ClockRange
  /** The event must have at least one of the tags in `any`, and every tag in `all`, which must not be empty. */
  readonly tags?: { readonly any?: readonly string[]; readonly all?: readonly string[] }
  /** Fields of a JSON payload. Text, binary and undecodable payloads never match. */
  readonly payload?: JsonMatch
  /** Fields of JSON metadata. */
  readonly metadata?: JsonMatch
  /** The event's UUID, or several. */
  readonly id?: OneOrMore<string>
}

/** The facts that a filter, or an array of filters, can match. */
type FactsOf<F> = F extends readonly (infer I)[]
  ? FactsOf<I>
  : F extends { readonly fact: infer K }
    ? K extends readonly (infer J)[]
      ? FactsMatchedBy<J>
      : FactsMatchedBy<K>
    : string

/** The facts that one value of a filter's `fact` can match: that fact, or any string if it is a glob. */
export type FactsMatchedBy<K> = K extends Glob ? string : K

/** The members of the event union `E` that the filter `F` can match, judging by its facts. */
export type MatchingEvents<E extends EventType, F> = E extends EventType
  ? string extends E['fact']
    ? E
    : E['fact'] extends FactsOf<F>
      ? E
      : never
  : never

/** Another name for {@link Filter}. */
export type Where<E extends EventType = EventType> = Filter<E>

/** A filter, a query without a window, or an array of these. An event must match at least one of them. */
export type Match<E extends EventType = EventType> = OneOrMore<
  Filter<E> | { readonly filters: readonly Filter[] }
>
