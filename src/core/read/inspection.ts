// Formats the package's objects for console.log() and util.inspect(). This costs nothing until it is used, and never
// reads the store.

import type { InspectOptions, inspect } from 'node:util'
import type { Bytes } from '../../types/index.js'
import { nsOfClock } from '../validate/clock.js'
import { NS_PER_MS } from '../validate/time.js'
import type { CheckedFilter } from './checked-filter.js'
import { writtenFilters } from './written-filters.js'

/** The minimum depth to print, so that most filters appear in full. */
const FILTER_DEPTH = 6

/** Declared here, because the name of this type differs between versions of @types/node. */
type StylizeOptions = InspectOptions & { stylize(text: string, style: 'special'): string }

/** What util.inspect() passes to a method `[inspect.custom]`. */
export type InspectArguments = [depth: number, options: StylizeOptions, inner: typeof inspect]

/** Formats an object as its type name followed by some fields. Undefined fields are omitted. */
export function formatForInspect(
  name: string,
  fieldsOf: () => object,
  [left, options, inner]: InspectArguments,
): string {
  if (left < 0) return options.stylize(`[${name}]`, 'special')
  try {
    const fields = Object.entries(fieldsOf()).filter(([, value]) => value !== undefined)
    const depth = options.depth === null ? null : Math.max(options.depth ?? 0, FILTER_DEPTH)
    return `${name} ${inner(Object.fromEntries(fields), { ...options, depth })}`
  } catch {
    // An object that merely inherits from an instance lacks its private fields, and logging it must not throw.
    return name
  }
}

/** Shows filters as a caller would write them; undefined if they match everything. */
export function formatFilters(filters: readonly CheckedFilter[]): object | undefined {
  if (filters.some((filter) => Object.keys(filter).length === 0)) return undefined
  const all = writtenFilters(filters).map(shownFilter)
  return all.length === 1 ? all[0] : all
}

function shownFilter(filter: CheckedFilter): object {
  const fields = Object.entries(filter).map(([name, value]) => {
    if (name === 'clock') return [name, shownClocks(value as Record<string, Bytes>)]
    return [name, Array.isArray(value) && value.length === 1 ? value[0] : value]
  })
  return Object.fromEntries(fields)
}

function shownClocks(range: Readonly<Record<string, Bytes>>): object {
  const bounds = Object.entries(range).map(([name, clock]) => {
    // A Date that was used as an upper bound is padded with 0xff bytes.
    const isTime = clock.length >= 8 && clock.subarray(8).every((byte) => byte === 0xff)
    return [name, isTime ? new Date(Number(nsOfClock(clock) / NS_PER_MS)) : clock]
  })
  return Object.fromEntries(bounds)
}
