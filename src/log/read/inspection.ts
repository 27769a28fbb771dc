// What console.log() shows of the objects of this package. Until then it costs nothing, and then nothing is read.
import type { InspectOptions, inspect } from 'node:util'
import { nsOfClock } from '../../base/validate/clock.js'
import { NS_PER_MS } from '../../base/validate/time.js'
import type { Bytes } from '../../types/index.js'
import type { CheckedFilter } from './filter.js'

/** Levels that are shown, so that most filters appear in full. */
const FILTER_DEPTH = 6

/** Written out, since versions of @types/node have different names for it. */
type StylizeOptions = InspectOptions & { stylize(text: string, style: 'special'): string }

/** What util.inspect() passes to a method `[inspect.custom]`. */
export type InspectArguments = [depth: number, options: StylizeOptions, inner: typeof inspect]

/** Shows an object as the name of its type and some fields. Those that are undefined are left out. */
export function shown(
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
    // An object that only inherits from a real one has no fields, and a logger must not fail with it.
    return name
  }
}

/** Shows filters as a caller would write them; undefined if they match everything. */
export function shownFilters(filters: readonly CheckedFilter[]): object | undefined {
  if (filters.some((filter) => Object.keys(filter).length === 0)) return undefined
  const all = filters.map(shownFilter)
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
    // The upper bound that a Date represents goes on with the highest bytes.
    const isTime = clock.length >= 8 && clock.subarray(8).every((byte) => byte === 0xff)
    return [name, isTime ? new Date(Number(nsOfClock(clock) / NS_PER_MS)) : clock]
  })
  return Object.fromEntries(bounds)
}
