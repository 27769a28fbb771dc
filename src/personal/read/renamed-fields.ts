// Extends a filter on a renamed field of personal data to the field's other names. Unlike
// rename-alternatives.ts, it matches any of them, because the engine cannot tell whether an encrypted one is absent.

import { stringifyJson } from '../../core/loop/platform.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import { admitsFact } from '../../core/read/patterns.js'
import { MAX_ALTERNATIVES, tooManyAlternatives } from '../../core/read/rename-alternatives.js'

export interface Rename {
  readonly fact: string
  /** All names that one field has had. */
  readonly names: readonly string[]
}

const keyOf = ({ fact: _, payload = {}, ...rest }: CheckedFilter): string =>
  stringifyJson([rest, Object.entries(payload).sort(([one], [other]) => (one < other ? -1 : 1))])

/**
 * Returns the filters, plus an alternative for each other name of a renamed field. Filters may pass through here
 * repeatedly, so existing alternatives are not added again. Returns the same array if nothing is added.
 */
export function withOtherNames(
  filters: readonly CheckedFilter[],
  renames: readonly Rename[],
  argument: string,
): readonly CheckedFilter[] {
  if (renames.length === 0) return filters
  const all = [...filters]
  for (const { fact, names } of renames) {
    const namedIn = ({ payload = {} }: CheckedFilter) =>
      names.filter((name) => Object.hasOwn(payload, name))
    const naming = all.filter((one) => namedIn(one).length === 1 && admitsFact(one, fact))
    const present = new Set(naming.map(keyOf))
    for (const filter of naming) {
      const { [namedIn(filter)[0] as string]: wanted, ...others } = filter.payload ?? {}
      for (const name of names) {
        const added = {
          ...filter,
          fact: [fact],
          payload: { ...others, [name]: wanted },
        } as CheckedFilter
        const key = keyOf(added)
        if (!present.has(key)) all.push(added)
        present.add(key)
      }
    }
    if (all.length > MAX_ALTERNATIVES * filters.length) throw tooManyAlternatives(argument)
  }
  return all.length === filters.length ? filters : all
}
