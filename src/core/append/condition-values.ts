// Refuses append conditions that could never find the duplicate that they are meant to prevent. One such condition
// searches for a value as the caller wrote it, although the schema stores it in another form, such as lower case.
// condition-lists.ts refuses those that search for an item of a list.

import type { ExactNumber, Scalar } from '../../types/index.js'
import { memberPath } from '../codec/json.js'
import { isRecord } from '../errors/describe.js'
import { invalidArgument } from '../errors/errors.js'
import type { PayloadHook } from '../payload-hook.js'
import type { CheckedFilter } from '../read/checked-filter.js'
import { admitsFact } from '../read/patterns.js'
import { refuseSoughtLists } from './condition-lists.js'

/** One field that a filter tests, in the clear or through the blind index. */
interface FieldTest {
  readonly filter: CheckedFilter
  readonly path: readonly string[]
  seeks(value: Scalar): boolean
}

/** The values of a payload in each tested field. */
type Values = ReadonlyMap<string, readonly Scalar[]>

/**
 * A payload before its schema ran: a shallow copy if the payload is flat, and otherwise the values of its tested
 * fields.
 */
type Captured = Readonly<Record<string, unknown>> | Values

const NO_FILTERS: readonly CheckedFilter[] = []

const isFlat = (payload: unknown): payload is Record<string, unknown> =>
  isRecord(payload) &&
  Object.getPrototypeOf(payload) === Object.prototype &&
  Object.values(payload).every((value) => Object(value) !== value)

/** The values that the conditions of one append look for. */
export class ConditionValues {
  readonly #hook: PayloadHook | undefined
  #filters: readonly CheckedFilter[] = NO_FILTERS
  /** The tests, keyed by the field's path. They are built on demand, because a schema usually changes nothing. */
  readonly #tests = new Map<string, FieldTest[]>()

  constructor(hook?: PayloadHook) {
    this.#hook = hook
  }

  get isEmpty(): boolean {
    return this.#filters.length === 0
  }

  clear(): void {
    this.#filters = NO_FILTERS
    if (this.#tests.size > 0) this.#tests.clear()
  }

  /** Records the filters of a condition while it is being packed. */
  add(filters: readonly CheckedFilter[]): void {
    const mayTest =
      this.#hook?.filters !== undefined || filters.some((one) => one.payload ?? one.metadata)
    if (mayTest) this.#filters = this.#filters.concat(filters)
  }

  #makeTests(): void {
    for (const filter of this.#filters) {
      if (filter.payload !== undefined) this.#addMatch(filter, [], filter.payload)
      for (const [name, seeks] of this.#hook?.filters?.soughtFields(filter) ?? [])
        this.#addTest(name, { filter, path: [name], seeks })
    }
  }

  #addMatch(filter: CheckedFilter, path: readonly string[], wanted: unknown): void {
    if (isRecord(wanted)) {
      for (const [name, below] of Object.entries(wanted))
        this.#addMatch(filter, [...path, name], below)
      return
    }
    const plain = (one: unknown) => (isRecord(one) ? Number((one as ExactNumber).rawJSON) : one)
    const values = new Set([wanted].flat().map(plain))
    this.#addTest(path.join('\0'), { filter, path, seeks: (value) => values.has(value) })
  }

  /**
   * Records a payload's values for `refuseChanged()`. Call it before the schema runs, because a schema may change the
   * payload in place.
   */
  capture(payload: unknown): Captured {
    return isFlat(payload) ? { ...payload } : this.#valuesIn(payload)
  }

  #valuesIn(payload: unknown): Values {
    if (this.#tests.size === 0) this.#makeTests()
    return new Map(
      Array.from(this.#tests, ([name, [first]]) => [name, valuesAt(payload, first?.path ?? [])]),
    )
  }

  #addTest(name: string, test: FieldTest): void {
    if (this.#tests.get(name)?.push(test) === undefined) this.#tests.set(name, [test])
  }

  /** Counts the values that a condition looks for in one field of a fact. */
  #soughtAmong(fact: string, name: string, values: readonly Scalar[]): number {
    const tests = this.#tests.get(name)?.filter(({ filter }) => admitsFact(filter, fact)) ?? []
    return values.filter((value) => tests.some(({ seeks }) => seeks(value))).length
  }

  /** Throws if a condition searches for an item of a list in this part of an event, as it is stored. */
  refuseLists(
    fact: string,
    part: 'payload' | 'metadata',
    content: unknown,
    contentType: unknown,
    event: { readonly argument: string },
  ): void {
    if (!this.isEmpty) refuseSoughtLists(this.#filters, fact, part, content, contentType, event)
  }

  /**
   * Throws if a condition would miss the event as it is stored. `input` is the result of `capture()`, `output` is the
   * schema's output, and `event` is the event's name in error messages.
   */
  refuseChanged(fact: string, input: Captured, output: unknown, event: string): void {
    if (
      !(input instanceof Map) &&
      Object.entries(input).every(([name, value]) => Object(output)[name] === value)
    )
      return
    const given: Values = input instanceof Map ? input : this.#valuesIn(input)
    const stored = this.#valuesIn(output)
    for (const [name, tests] of this.#tests) {
      const [{ path }, before = [], after = []] = [
        tests[0] as FieldTest,
        given.get(name),
        stored.get(name),
      ]
      const argument = () => memberPath(`${event}.payload`, path)
      if (before.every((value, at) => value === after[at])) continue
      const lost = this.#soughtAmong(fact, name, without(before, after))
      if (lost === 0) continue
      // A condition may look for both forms, or for the field to which the schema has moved the value.
      const gained = without(after, before)
      const isCovered =
        gained.length > 0
          ? this.#soughtAmong(fact, name, gained) >= Math.min(lost, gained.length)
          : after.length > 0 ||
            [...stored].some(
              ([other, values]) =>
                this.#soughtAmong(fact, other, without(values, given.get(other) ?? [])) > 0,
            )
      if (isCovered) continue
      throw invalidArgument(
        argument(),
        'is changed by its schema, but the condition searches for it as it was before: normalise the value before you build the filter',
      )
    }
  }
}

function without(values: readonly Scalar[], others: readonly Scalar[]): Scalar[] {
  const left = new Set(values)
  for (const other of others) left.delete(other)
  return [...left]
}

/**
 * Returns the values that a payload has at a path once it is serialised as JSON. A list contributes each of its items.
 */
function valuesAt(given: unknown, path: readonly string[], isItem = false): Scalar[] {
  const { toJSON } = (given ?? {}) as { toJSON?: unknown }
  const value: unknown = typeof toJSON === 'function' ? toJSON.call(given) : given
  if (Array.isArray(value)) return isItem ? [] : value.flatMap((item) => valuesAt(item, path, true))
  const [name] = path
  if (name !== undefined)
    return isRecord(value) ? valuesAt(Reflect.get(value, name), path.slice(1)) : []
  return value === null || ['string', 'number', 'boolean'].includes(typeof value)
    ? [value as Scalar]
    : []
}
