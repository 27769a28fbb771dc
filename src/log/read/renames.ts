// The option `formerly`, which renames top-level fields of payloads as they are read, and extends filters to the stored
// names. If an event has a field under several names, the first in the list counts, in a payload and in a filter alike.

import { describe, isRecord } from '../../base/describe.js'
import { invalidArgument } from '../../base/errors.js'
import { memberPath } from '../codec/json.js'
import type { CheckedFilter } from './checked-filter.js'
import { checkStrings } from './filter.js'
import { ABSENT, isOfFormerName } from './json-match.js'
import { admitsFact } from './patterns.js'

/** The former names of each renamed field of one fact. */
export type FormerNames = ReadonlyMap<string, readonly string[]>
export type Renames = ReadonlyMap<string, FormerNames>

/** Each renamed field in a filter multiplies its alternatives. */
export const MAX_ALTERNATIVES = 256

export function checkRenames(value: unknown, argument: string): Renames {
  return new Map(
    entriesOf(value ?? {}, argument, "{ registered: { email: 'mail' } }").map(([fact, fields]) => {
      const own = memberPath(argument, [fact])
      if (fact.endsWith('*')) throw invalidArgument(own, 'is a pattern: name each fact')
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

/**
 * Returns a program's filters, plus an alternative for each former name. It refuses a filter on a former name, which
 * the program never reads. `isDeclared` says whether a declaration of personal data has the rename, which then adds
 * the alternatives itself, and also hands them out.
 */
export function withFormerNames(
  filters: readonly CheckedFilter[],
  renames: Renames,
  argument: string,
  isDeclared: (fact: string, field: string) => boolean,
): readonly CheckedFilter[] {
  if (renames.size === 0 || filters.some(isOfFormerName)) return filters
  const added: CheckedFilter[] = []
  for (const filter of filters) {
    const { payload } = filter
    if (payload === undefined) continue
    for (const [fact, fields] of renames) {
      if (!admitsFact(filter, fact)) continue
      let matches = [payload]
      for (const [field, names] of fields) {
        const former = names.find((name) => Object.hasOwn(payload, name))
        const isTested = (one: CheckedFilter) => Object.hasOwn(one.payload ?? {}, field)
        if (former !== undefined && !(isDeclared(fact, field) && filters.some(isTested)))
          throw invalidArgument(
            memberPath(`${argument}.payload`, [former]),
            `is a former name in '${fact}' events: write '${field}', which matches the older events too, or name the other facts that you mean`,
          )
        if (!isTested(filter) || isDeclared(fact, field)) continue
        matches = matches.flatMap((match) => [match, ...underEach(match, field, names)])
        if (matches.length > MAX_ALTERNATIVES) throw tooManyAlternatives(argument)
      }
      for (const match of matches.slice(1)) added.push({ ...filter, fact: [fact], payload: match })
    }
  }
  return added.length === 0 ? filters : [...filters, ...added]
}

type Match = NonNullable<CheckedFilter['payload']>

/** Returns the match for each former name, which requires that the names before it are absent. */
function underEach(match: Match, field: string, names: readonly string[]): Match[] {
  return names.map((name, nth) => ({
    ...match,
    ...Object.fromEntries([field, ...names.slice(0, nth)].map((newer) => [newer, ABSENT])),
    [name]: match[field] as Match[string],
  }))
}

export const tooManyAlternatives = (argument: string): Error =>
  invalidArgument(
    argument,
    `combines the names of renamed fields in more than ${MAX_ALTERNATIVES} ways: test fewer fields`,
  )

/** Returns the former names of the field with which a path begins, for each of the facts that `admits` accepts. */
export function formerNamesAt(
  [part, field = '']: readonly string[],
  renames: Renames | undefined,
  admits: (fact: string) => boolean,
): [fact: string, names: readonly string[]][] {
  if (part !== 'payload' || renames === undefined) return []
  return [...renames.keys()].sort().flatMap((fact) => {
    const names = renames.get(fact)?.get(field) ?? []
    return names.length > 0 && admits(fact) ? [[fact, names]] : []
  })
}
