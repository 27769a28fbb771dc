// Extends filters on a renamed field to the other names under which events store it. If an event has the field under
// several names, the first in the list counts, as it does in the payload that a program reads.

import { memberPath } from '../codec/json.js'
import { invalidArgument } from '../errors/errors.js'
import { stringifyJson } from '../loop/platform.js'
import type { CheckedFilter } from './checked-filter.js'
import { ABSENT, isOfFormerName } from './json-match.js'
import { admitsFact } from './patterns.js'

/** By fact and field, the names to look for. Each list begins with the field's own name. */
export type NamesByFact = ReadonlyMap<string, ReadonlyMap<string, readonly string[]>>

/** A declaration of personal data adds the alternatives for its names itself, because their values may be encrypted. */
export interface DeclaredNames {
  hasNames(fact: string, names: readonly string[]): boolean
}

type Match = NonNullable<CheckedFilter['payload']>

/** Each renamed field in a filter multiplies its alternatives. */
export const MAX_ALTERNATIVES = 256

export const tooManyAlternatives = (argument: string): Error =>
  invalidArgument(
    argument,
    `combines the names of renamed fields in more than ${MAX_ALTERNATIVES} ways: test fewer fields`,
  )

/** Returns the filters, plus the alternatives that they lack. That is the same array if they lack none. */
export function withAlternatives(
  filters: readonly CheckedFilter[],
  byFact: NamesByFact,
  argument: string,
  declared: DeclaredNames | undefined,
): readonly CheckedFilter[] {
  if (byFact.size === 0) return filters
  let added: CheckedFilter[] = []
  for (const filter of filters) {
    const { payload } = filter
    if (payload === undefined || isOfFormerName(filter)) continue
    for (const [fact, fields] of byFact) {
      if (!admitsFact(filter, fact)) continue
      let matches = [payload]
      for (const field in payload) {
        const names = fields.get(field)
        if (names === undefined || declared?.hasNames(fact, names)) continue
        const twin = names.find((name) => name !== field && Object.hasOwn(payload, name))
        if (twin !== undefined)
          throw invalidArgument(
            memberPath(`${argument}.payload`, [twin]),
            `is another name of '${field}' in '${fact}' events: test only one of them`,
          )
        matches = matches.flatMap((match) => underEach(match, field, names))
        if (matches.length > MAX_ALTERNATIVES) throw tooManyAlternatives(argument)
      }
      for (const match of matches.slice(1)) added.push({ ...filter, fact: [fact], payload: match })
    }
  }
  if (added.length > 0 && filters.some(isOfFormerName)) {
    const present = new Set(filters.map(keyOf))
    added = added.filter((one) => !present.has(keyOf(one)))
  }
  return added.length === 0 ? filters : [...filters, ...added]
}

/** The order of a filter's keys changes when it is stored or sent. */
const keyOf = (filter: CheckedFilter): string =>
  stringifyJson(Object.entries(filter).sort(([one], [other]) => (one < other ? -1 : 1)))

/** Returns the match for each name, which requires that the names before it are absent. */
function underEach(match: Match, field: string, names: readonly string[]): Match[] {
  return names.map((name, nth) => ({
    ...match,
    ...Object.fromEntries(names.slice(0, nth).map((before) => [before, ABSENT])),
    [name]: match[field] as Match[string],
  }))
}
