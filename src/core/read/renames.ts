// The option `formerly`, which renames top-level fields of payloads as they are read. If an event has a field under
// several names, the first in the list counts.

import { isDeepStrictEqual } from 'node:util'
import { memberPath } from '../codec/json.js'
import { describe, isRecord } from '../errors/describe.js'
import { invalidArgument } from '../errors/errors.js'
import { checkStrings } from './filter.js'

/** The former names of each renamed field of one fact. */
export type FormerNames = ReadonlyMap<string, readonly string[]>
export type Renames = ReadonlyMap<string, FormerNames>

export function checkRenames(value: unknown, argument: string): Renames {
  return new Map(
    entriesOf(value ?? {}, argument, "{ registered: { email: 'mail' } }").map(([fact, fields]) => {
      const own = memberPath(argument, [fact])
      if (fact.endsWith('*')) throw invalidArgument(own, 'is a pattern: name each fact')
      if (typeof fields === 'string' || Array.isArray(fields))
        throw invalidArgument(
          own,
          `must be an object with the renamed fields of a fact, not ${describe(fields)}: name the fact first, as in formerly: { registered: { email: 'mail' } }`,
        )
      return [fact, checkFormerNames(fields, own)]
    }),
  )
}

function entriesOf(value: unknown, argument: string, example: string): [string, unknown][] {
  if (isRecord(value)) return Object.entries(value).filter(([, one]) => one !== undefined)
  throw invalidArgument(argument, `must be an object like ${example}, not ${describe(value)}`)
}

export function checkFormerNames(value: unknown, argument: string): FormerNames {
  const taken = new Set<string>()
  return new Map(
    entriesOf(value, argument, "{ email: 'mail' }").map(([field, given]) => {
      const own = memberPath(argument, [field])
      const names = isRecord(given) ? [] : checkStrings([given].flat(), own)
      if (isRecord(given) || [field, ...names].some((name) => name.includes('.')))
        throw invalidArgument(
          own,
          "must rename a top-level field, as in { email: 'mail' }: move a nested one in upcast",
        )
      for (const name of [field, ...names]) {
        if (taken.has(name))
          throw invalidArgument(
            own,
            `has '${name}', which formerly names twice: list all former names of a field under its current one, as in { email: ['mail', 'address'] }`,
          )
        taken.add(name)
      }
      return [field, names]
    }),
  )
}

/** Returns a payload with the current names. That is the same value if it has no former ones. */
export function renamed(payload: unknown, fields: FormerNames): unknown {
  if (typeof payload !== 'object' || payload === null || ArrayBuffer.isView(payload)) return payload
  // A filter looks into the items of a list too.
  if (Array.isArray(payload)) return payload.map((item) => renamed(item, fields))
  let result = payload as Record<string, unknown>
  for (const [field, names] of fields) {
    for (const name of names) {
      if (!Object.hasOwn(result, name)) continue
      const { [name]: value, ...rest } = result
      result = Object.hasOwn(rest, field) ? rest : { ...rest, [field]: value }
    }
  }
  return result
}

/** Returns a payload in which each of its fields appears under all its names. That is the same value if it lacks none. */
export function underAllNames(payload: unknown, fields: readonly (readonly string[])[]): unknown {
  if (typeof payload !== 'object' || payload === null || ArrayBuffer.isView(payload)) return payload
  if (Array.isArray(payload)) {
    const items = payload.map((item) => underAllNames(item, fields))
    return items.every((item, nth) => item === payload[nth]) ? payload : items
  }
  let result = payload as Record<string, unknown>
  for (const names of fields) {
    const stored = names.find((name) => Object.hasOwn(result, name))
    if (stored === undefined) continue
    for (const name of names)
      if (!Object.hasOwn(result, name)) result = { ...result, [name]: result[stored] }
  }
  return result
}

/** Refuses a new payload whose readers would disagree, as after a change to one name of a payload that was read with all. */
export function refuseTwoValues(
  payload: unknown,
  fields: readonly (readonly string[])[],
  argument: string,
): void {
  if (Array.isArray(payload)) for (const item of payload) refuseTwoValues(item, fields, argument)
  if (!isRecord(payload)) return
  const members = payload as Record<string, unknown>
  for (const names of fields) {
    const [first = '', ...others] = givenNames(payload, names)
    const other = others.find((name) => !isDeepStrictEqual(members[name], members[first]))
    if (other !== undefined)
      throw invalidArgument(
        memberPath(argument, [other]),
        `differs from '${first}', which is another name of the same field: leave out one of them`,
      )
  }
}

/** Returns those names of a field under which a payload has a value. */
export const givenNames = (payload: unknown, names: readonly string[]): string[] =>
  names.filter(
    (name) => Object.hasOwn(Object(payload), name) && Object(payload)[name] !== undefined,
  )
