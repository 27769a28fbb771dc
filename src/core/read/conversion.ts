// Combines the options `formerly` and `upcast` into the function that converts stored payloads to those that a program
// reads. The engine cannot run `upcast`, so a filter on a field that it writes is refused.

import type { RecordedEvent, Upcast } from '../../types/index.js'
import { isObject } from '../codec/contents.js'
import { memberPath } from '../codec/json.js'
import { describe, isRecord } from '../errors/describe.js'
import { invalidArgument } from '../errors/errors.js'
import { stringifyJson } from '../loop/platform.js'
import { readFields } from '../validate/options.js'
import { checkStrings } from './filter.js'
import { checkRenames, type Renames, renamed } from './renames.js'

type Members = Record<string, unknown>
type Fields = ReadonlySet<string> | 'all'

/** The fields that `upcast` writes, in the events of every fact or by fact. */
interface Writes {
  readonly always: Fields
  readonly byFact: ReadonlyMap<string, Fields>
}

/** Returns an event's converted payload, or undefined to keep it. As a string, it is the source text of both options. */
export interface Conversion {
  (event: RecordedEvent): unknown
  readonly renames: Renames
  /** Undefined without `upcast`. */
  readonly writes: Writes | undefined
}

const ARGUMENT = 'options.upcast'
const NO_NAMES: ReadonlySet<string> = new Set()
const EXAMPLE = "{ writes: { placed: ['currency'] }, apply: upcast }"

export function conversionOf(upcast: unknown, formerly: unknown): Conversion | undefined {
  const renames = checkRenames(formerly, 'options.formerly')
  if (upcast === undefined && renames.size === 0) return undefined
  const { apply, writes } = upcast === undefined ? {} : checkUpcast(upcast)
  const convert = (event: RecordedEvent): unknown => {
    const { fact, payload: stored } = event
    const fields = renames.get(fact)
    const payload = fields === undefined ? stored : renamed(stored, fields)
    if (apply === undefined || writes === undefined) return payload
    const written = writes.byFact.get(fact) ?? writes.always
    // The function may change its argument, at any depth.
    const before = written === 'all' ? undefined : copyOfJson(payload)
    const returned = apply(payload === stored ? event : withPayload(event, payload))
    const result = returned === undefined ? payload : returned
    if (written !== 'all' && !(result instanceof Promise)) refuseUnlisted(before, result, written)
    return result
  }
  const text = stringifyJson([...renames].map(([fact, fields]) => [fact, [...fields]]))
  return Object.assign(convert, { renames, writes, toString: () => `${text}${apply ?? ''}` })
}

function checkUpcast(value: unknown): { apply?: Upcast['apply']; writes?: Writes } {
  if (typeof value === 'function')
    throw invalidArgument(
      ARGUMENT,
      `must name the fields that it writes, because filters cannot see those: write ${EXAMPLE}. To rename a field, write formerly: { registered: { email: 'mail' } } instead`,
    )
  const { apply, writes } = readFields(value, ARGUMENT, ['writes', 'apply'])
  if (typeof apply !== 'function')
    throw invalidArgument(`${ARGUMENT}.apply`, `must be a function, not ${describe(apply)}`)
  const argument = `${ARGUMENT}.writes`
  const byFact = Object.entries(isRecord(writes) ? writes : {}).map(([fact, fields]) => {
    const own = memberPath(argument, [fact])
    if (fact.endsWith('*')) throw invalidArgument(own, 'is a pattern: name each fact')
    return [fact, checkFields(fields, own)] as const
  })
  const always = isRecord(writes) ? NO_NAMES : checkFields(writes, argument)
  return { apply: apply as Upcast['apply'], writes: { always, byFact: new Map(byFact) } }
}

function checkFields(value: unknown, argument: string): Fields {
  if (value === 'all') return value
  if (Array.isArray(value)) return new Set(checkStrings(value, argument))
  const problem = `must list the top-level fields that upcast adds, changes or removes, as in ${EXAMPLE}, or be 'all', not ${describe(value)}`
  throw invalidArgument(argument, problem)
}

/** Returns a view of an event with another payload. */
const withPayload = (event: RecordedEvent, payload: unknown): RecordedEvent =>
  new Proxy(event, {
    get(target, key) {
      if (key === 'payload') return payload
      const value: unknown = Reflect.get(target, key)
      return typeof value === 'function' ? value.bind(target) : value
    },
  })

/** `structuredClone()` takes several times as long as parsing the payload. */
function copyOfJson(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(copyOfJson)
  if (!isObject(value) || ArrayBuffer.isView(value)) return value
  const copy: Members = { ...value }
  for (const name in copy) if (isObject(copy[name])) copy[name] = copyOfJson(copy[name])
  return copy
}

/** Whether a value is the same as parsed JSON, apart from the order of fields and those that are undefined. */
function isSameJson(json: unknown, value: unknown): boolean {
  if (json === value) return true
  if (!isObject(json) || !isObject(value)) return false
  if (!Array.isArray(json))
    return !Array.isArray(value) && changedField(json, value, NO_NAMES) === undefined
  return (
    Array.isArray(value) &&
    json.length === value.length &&
    json.every((item, nth) => isSameJson(item, value[nth]))
  )
}

/** Returns the name of a field that was added, changed or removed, unless it is among those `ignored`. */
function changedField(
  before: object,
  after: object,
  ignored: ReadonlySet<string>,
): string | undefined {
  for (const name in before)
    if (!isSameJson((before as Members)[name], (after as Members)[name]) && !ignored.has(name))
      return name
  for (const name in after)
    if (
      !Object.hasOwn(before, name) &&
      (after as Members)[name] !== undefined &&
      !ignored.has(name)
    )
      return name
  return undefined
}

const fieldsIn = (payload: unknown): object =>
  isObject(payload) && !ArrayBuffer.isView(payload) ? payload : {}

/** Throws if the list is incomplete, because a filter on the missing field would select other events than it says. */
function refuseUnlisted(before: unknown, after: unknown, written: ReadonlySet<string>): void {
  if (Array.isArray(before) || Array.isArray(after)) {
    if (isSameJson(before, after)) return
    throw new Error("it has changed a list, whose fields cannot be named: write writes: 'all'")
  }
  const changed = changedField(fieldsIn(before), fieldsIn(after), written)
  if (changed !== undefined)
    throw new Error(
      `it has added, changed or removed ${describe(changed)}: add that field to upcast.writes`,
    )
}
