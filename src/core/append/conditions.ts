// Validates and packs the conditions of an append (`options.unless`).

import type { Packer } from '../codec/packer.js'
import { describe, isRecord } from '../errors/describe.js'
import { invalidArgument } from '../errors/errors.js'
import { withinLimit, withValueLimit } from '../limits.js'
import type { CheckedFilter } from '../read/checked-filter.js'
import { checkFilter, checkFilters, FILTER_KEYS } from '../read/filter.js'
import { writeFilters } from '../read/filter-packer.js'
import { LogQuery } from '../read/query.js'
import { integer, refuseUnknownKeys } from '../validate/options.js'

/**
 * Gets the filters of a condition before they are packed, and rewrites them in a store with encrypted fields. `afterAt` is the offset
 * of the condition's `after` in the buffer.
 */
export type ConditionHook = (
  filters: readonly CheckedFilter[],
  afterAt: number,
  argument: string,
  isOfFold: boolean,
) => readonly CheckedFilter[]

/** Records the events that conditions depend on, so that retention rules keep them. */
export interface ConditionNeeds {
  ofFilters(by: 'condition', fold: undefined, filters: readonly CheckedFilter[]): unknown
}

const ofFolds = new WeakSet<object>()

/** Marks the condition of a command over a query. Its fold has already recorded which events it needs, if any. */
export function markAsOfFold(condition: unknown): void {
  const { match } = Object(condition) as { readonly match?: unknown }
  if (typeof match === 'object' && match !== null) ofFolds.add(match)
}

/** Writes the conditions, and returns their number. */
export function writeConditions(packer: Packer, unless: unknown, hook?: ConditionHook): number {
  if (unless === undefined) return 0
  if (!Array.isArray(unless)) {
    writeCondition(packer, unless, 'options.unless', hook)
    return 1
  }
  const count = withinLimit(unless, 'options').length
  for (let i = 0; i < count; i++) writeCondition(packer, unless[i], `options.unless[${i}]`, hook)
  return count
}

function writeCondition(
  packer: Packer,
  condition: unknown,
  argument: string,
  hook: ConditionHook | undefined,
): void {
  if (!isRecord(condition)) {
    throw invalidArgument(argument, `must be { match, after }, not ${describe(condition)}`)
  }
  refuseMistakenCondition(condition, argument)
  refuseUnknownKeys(condition, argument, ['match', 'after'])
  const { match, after } = condition as { match?: unknown; after?: unknown }
  if (match === undefined) {
    throw invalidArgument(`${argument}.match`, 'is missing: {} matches every event')
  }
  const afterAt = packer.at
  packer.f64(
    after === undefined ? -1 : integer(after, `${argument}.after`, -1, Number.MAX_SAFE_INTEGER),
  )
  const filters = matchFilters(match, `${argument}.match`)
  const isOfFold = ofFolds.has(match as object)
  writeFilters(packer, hook?.(filters, afterAt, `${argument}.match`, isOfFold) ?? filters)
}

/**
 * Explains the common mistakes of passing a query, the result of its boundary(), or a filter in place of a condition.
 */
function refuseMistakenCondition(value: object, argument: string): void {
  if ('match' in value) return
  if ('boundary' in value) {
    throw invalidArgument(argument, 'is a query: pass (await query.boundary()).unless')
  }
  if ('unless' in value) {
    throw invalidArgument(argument, 'is the result of boundary(): pass its member `unless`')
  }
  const key = FILTER_KEYS.find((key) => key in value)
  if (key !== undefined) {
    throw invalidArgument(argument, `is a filter: pass { match: { ${key}: … } }`)
  }
}

/** Returns the filters of `match`, which is a filter, an object with `filters` such as a query, or a list of either. */
export function matchFilters(match: unknown, argument: string): readonly CheckedFilter[] {
  return withValueLimit(argument, () => {
    if (!Array.isArray(match)) return filtersOf(match, argument)
    return Array.from(withinLimit(match, argument), (one: unknown, i) =>
      filtersOf(one, `${argument}[${i}]`),
    ).flat()
  })
}

function filtersOf(value: unknown, argument: string): readonly CheckedFilter[] {
  if (typeof value !== 'object' || value === null || !('filters' in value)) {
    return [checkFilter(value, argument)]
  }
  const window = LogQuery.windowOf(value)
  if (window !== undefined) {
    throw invalidArgument(
      argument,
      `is a query with a window (${window}), but a condition applies to all events: leave the window out`,
    )
  }
  const { filters } = value as { readonly filters: unknown }
  if (!Array.isArray(filters)) {
    throw invalidArgument(`${argument}.filters`, `must be an array, not ${describe(filters)}`)
  }
  return checkFilters(filters, `${argument}.filters`)
}
