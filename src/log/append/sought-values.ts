// Refuses an append whose condition looks for a value as the caller wrote it, while the schema stores it in another form,
// such as lower case. That condition would never find a duplicate, and neither would one that looks for an item of a list.

import { isRecord } from '../../base/describe.js'
import { invalidArgument } from '../../base/errors.js'
import { parseJson } from '../../base/platform.js'
import { hasWarned, isFirstWarningOf, warn } from '../../base/warnings.js'
import type { Scalar } from '../../types/index.js'
import { isRawJson, memberPath } from '../codec/json.js'
import type { KnownDeclarations } from '../personal/read/known-declarations.js'
import type { CheckedFilter } from '../read/checked-filter.js'
import { admitsFact } from '../read/patterns.js'

/** One field that a filter tests, in the clear or through the blind index. */
interface FieldTest {
  readonly filter: CheckedFilter
  readonly path: readonly string[]
  seeks(value: Scalar): boolean
}

/** The values of a payload in each tested field. */
type Values = ReadonlyMap<string, readonly Scalar[]>

/** A copy of a flat payload, or else its values. */
type Captured = Readonly<Record<string, unknown>> | Values

const NO_FILTERS: readonly CheckedFilter[] = []
const IS_LIST = 'is a list, whose items a condition cannot find: put them in tags, and match those'

const isFlat = (payload: unknown): payload is Record<string, unknown> =>
  isRecord(payload) &&
  Object.getPrototypeOf(payload) === Object.prototype &&
  Object.values(payload).every((value) => Object(value) !== value)

/** The values that the conditions of one append look for. */
export class SoughtValues {
  readonly #declarations: KnownDeclarations | undefined
  #filters: readonly CheckedFilter[] = NO_FILTERS
  /** By the field's path. They are made on demand, because a schema usually changes nothing. */
  readonly #tests = new Map<string, FieldTest[]>()

  constructor(declarations?: KnownDeclarations) {
    this.#declarations = declarations
  }

  get isEmpty(): boolean {
    return this.#filters.length === 0
  }

  clear(): void {
    this.#filters = NO_FILTERS
    if (this.#tests.size > 0) this.#tests.clear()
  }

  /** Takes the filters of a condition as they are packed. */
  add(filters: readonly CheckedFilter[]): void {
    const mayTest =
      this.#declarations?.personal !== undefined || filters.some(({ payload }) => payload)
    if (mayTest) this.#filters = this.#filters.concat(filters)
  }

  #makeTests(): void {
    const personal = this.#declarations?.personal
    for (const filter of this.#filters) {
      if (filter.payload !== undefined) this.#addMatch(filter, [], filter.payload)
      if (personal === undefined) continue
      const { all = [], any = [] } = filter.tags ?? {}
      for (const name of personal.searchedFields(filter)) {
        const seeks = (value: Scalar) =>
          [...all, ...any].includes(personal.index.entryOf(name, value))
        this.#addTest(name, { filter, path: [name], seeks })
      }
    }
  }

  #addMatch(filter: CheckedFilter, path: readonly string[], wanted: unknown): void {
    if (isRecord(wanted)) {
      for (const [name, below] of Object.entries(wanted))
        this.#addMatch(filter, [...path, name], below)
      return
    }
    const values = new Set<unknown>(Array.isArray(wanted) ? wanted : [wanted])
    this.#addTest(path.join('\0'), { filter, path, seeks: (value) => values.has(value) })
  }

  /** Call this before the schema runs, because that may change the payload in place. */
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

  /** For a store without schemas. It only warns, because other events of the fact may have a single value there. */
  warnOfLists(fact: string, payload: unknown): void {
    // A store has many submissions, and a server more for its limited tokens, but they share their declarations.
    const owner = this.#declarations ?? this
    if (this.isEmpty || hasWarned(owner, 'list')) return
    let value = payload
    for (const filter of this.#filters) {
      if (filter.payload === undefined || !isOnlyFor(filter, fact)) continue
      if (isRawJson(value)) value = parsedForLists(value.rawJSON)
      const path = pathToList(filter.payload, value)
      if (!path || !isFirstWarningOf(owner, 'list')) continue
      warn('TETRALOG_FILTER', `In '${fact}' events, ${memberPath('payload', path)} ${IS_LIST}.`)
      return
    }
  }

  /** `input` is the result of `capture()` for the schema's input, and `event` the event's name in error messages. */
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
      if (tests.some((test) => isMissedList(test, fact, output) && after.some(test.seeks)))
        throw invalidArgument(argument(), IS_LIST)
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

/** A filter that names other facts too may be meant for those. */
const isOnlyFor = (filter: CheckedFilter, fact: string): boolean =>
  filter.fact?.length === 1 && filter.fact[0] === fact

/** Parsing a longer payload would hold up a server's other clients. */
const MAX_PARSED_LENGTH = 4096

const parsedForLists = (json: string): unknown =>
  json.length <= MAX_PARSED_LENGTH && json.includes('[') ? parseJson(json) : undefined

/** Returns the path of a list that has a wanted value among its items. */
function pathToList(wanted: unknown, value: unknown): string[] | undefined {
  if (wanted === undefined || typeof value !== 'object' || value === null) return undefined
  if (!isRecord(wanted)) {
    if (!Array.isArray(value)) return undefined
    const values = new Set([wanted].flat())
    return value.some((item) => values.has(item)) ? [] : undefined
  }
  for (const name in wanted) {
    const path = pathToList(Reflect.get(wanted, name), Reflect.get(value, name))
    if (path !== undefined) return [name, ...path]
  }
  return undefined
}

/** Only the blind index finds the items of a list. */
function isMissedList({ filter, path }: FieldTest, fact: string, payload: unknown): boolean {
  const isPlain = filter.payload !== undefined && Object.hasOwn(filter.payload, path[0] ?? '')
  if (!isPlain || !isOnlyFor(filter, fact)) return false
  return Array.isArray(path.reduce((value, name) => Object(value)[name], payload))
}

function without(values: readonly Scalar[], others: readonly Scalar[]): Scalar[] {
  const left = new Set(values)
  for (const other of others) left.delete(other)
  return [...left]
}

/** Returns the values at a path, once the payload is JSON. A list stands for each of its items. */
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
