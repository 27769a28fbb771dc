// Combines the options `formerly` and `upcast` into the function that converts stored payloads to those that a program
// reads. The engine cannot run `upcast`, so a filter on a field that it writes is refused.

import { isDeepStrictEqual } from 'node:util'
import { describe, isRecord } from '../../base/describe.js'
import { invalidArgument } from '../../base/errors.js'
import { stringifyJson } from '../../base/platform.js'
import { readFields } from '../../base/validate/options.js'
import type { RecordedEvent, Upcast } from '../../types/index.js'
import { memberPath } from '../codec/json.js'
import type { CheckedFilter } from './checked-filter.js'
import { checkStrings } from './filter.js'
import { admitsFact } from './patterns.js'
import { checkRenames, type Renames, renamed } from './renames.js'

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
const NO_FIELDS: Fields = new Set()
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
    // The function may change its argument.
    const before = written !== 'all' && isRecord(payload) ? { ...payload } : payload
    const result = apply(payload === stored ? event : withPayload(event, payload))
    if (result === undefined) return payload
    if (written !== 'all') refuseUnlisted(before, result, written)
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
  const always = isRecord(writes) ? NO_FIELDS : checkFields(writes, argument)
  return { apply: apply as Upcast['apply'], writes: { always, byFact: new Map(byFact) } }
}

function checkFields(value: unknown, argument: string): Fields {
  if (value === 'all') return value
  if (Array.isArray(value)) return new Set(checkStrings(value, argument))
  const problem = `must list the top-level fields that upcast adds or changes, as in ${EXAMPLE}, or be 'all', not ${describe(value)}`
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

/** Throws if the list is incomplete, because a filter on the missing field would silently miss events. */
function refuseUnlisted(before: unknown, after: unknown, written: ReadonlySet<string>): void {
  if (typeof after !== 'object' || after === null || ArrayBuffer.isView(after)) return
  if (Array.isArray(after)) {
    if (isDeepStrictEqual(before, after)) return
    throw new Error("it has returned a list, whose fields cannot be named: write writes: 'all'")
  }
  const stored = (isRecord(before) ? before : {}) as Record<string, unknown>
  for (const name of Object.keys(after)) {
    const value: unknown = Reflect.get(after, name)
    if (value === stored[name] || written.has(name) || isDeepStrictEqual(value, stored[name]))
      continue
    throw new Error(`it has written ${describe(name)}: add that field to upcast.writes`)
  }
}

const has = (fields: Fields, name: string): boolean => fields === 'all' || fields.has(name)

/** Whether `upcast` may write a field in the events of any fact. */
export const mayWrite = ({ always, byFact }: Writes, name: string): boolean =>
  [always, ...byFact.values()].some((fields) => has(fields, name))

export function refuseWrittenFields(
  filters: readonly CheckedFilter[],
  { always, byFact }: Writes,
  argument: string,
): void {
  for (const filter of filters) {
    for (const name in filter.payload) {
      let isWritten = has(always, name)
      for (const [fact, fields] of byFact)
        isWritten ||= has(fields, name) && admitsFact(filter, fact)
      if (!isWritten) continue
      throw invalidArgument(
        memberPath(`${argument}.payload`, [name]),
        "is among upcast.writes, but a filter sees only what is stored: test it in your code, or name the other facts that you mean. If the field was only renamed, write formerly: { registered: { email: 'mail' } } instead of converting it",
      )
    }
  }
}
