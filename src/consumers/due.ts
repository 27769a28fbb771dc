// The option `due`, which turns events into timers. This file validates the option, and computes an event's due time.
// `run/timers.ts` runs the timers.

import { isDeepStrictEqual } from 'node:util'
import { describe, isRecord } from '../core/errors/describe.js'
import { invalidArgument } from '../core/errors/errors.js'
import type { CheckedFilter } from '../core/read/checked-filter.js'
import type { FilterOrigin, KnownConversions } from '../core/read/known-conversions.js'
import { checkMemberPath, shownPath } from '../core/read/member-path.js'
import { integer, readFields } from '../core/validate/options.js'
import { NS_PER_MS, readTime } from '../core/validate/time.js'
import type { ConsumerInfo, RecordedEvent } from '../types/index.js'

export interface CheckedDue {
  /** The path of the field that holds the time, such as `['payload', 'endsAt']`. */
  readonly at: readonly string[]
  readonly afterMs: number
  /** Earlier paths of that field, in all facts. Absent if there are none, because this object is compared as JSON with stored ones. */
  readonly formerly?: readonly (readonly string[])[]
}

const YEAR_MS = 365.25 * 86_400_000
const CENTURY_MS = 100 * YEAR_MS
/** The end of the year 9999. */
const MAX_TIME_MS = 253_402_300_799_999
const MAX_OVERDUE_YEARS = 20
const ON_RETRY = ' A retry delivers it at once.'
const PATHS = {
  field: 'occurredAt',
  examples: "'payload.endsAt' or 'metadata.deliverAt'",
  aboutArrays: 'must lead to a single time, so it cannot have brackets or stars',
}

/** Holds `due.formerly` for an HTTP client, which has no store to give the option `formerly` to. */
const FORMER_PATHS = Symbol('former paths')

/** Converts a `due` that may have former paths to the option. */
export function withFormerPaths(due: unknown): unknown {
  if (!isRecord(due)) return due
  const { formerly, ...rest } = due as { readonly formerly?: unknown }
  return { ...rest, [FORMER_PATHS]: formerly }
}

export function checkDue(value: unknown): CheckedDue | undefined {
  if (value === undefined) return undefined
  if (Object(value).formerly !== undefined)
    throw invalidArgument(
      'options.due.formerly',
      "is an option of the store: move it to formerly: { subscribed: { renewsAt: 'endsAt' } }. An existing consumer keeps the paths that it has",
    )
  const { at = 'occurredAt', afterMs = 0 } = readFields(value, 'options.due', ['at', 'afterMs'])
  const formerly: unknown = Object(value)[FORMER_PATHS] ?? []
  const due = {
    at: checkMemberPath(at, 'options.due.at', PATHS),
    afterMs: integer(afterMs, 'options.due.afterMs', -CENTURY_MS, CENTURY_MS),
  }
  const paths = [formerly].flat().map((one) => checkMemberPath(one, 'options.due.formerly', PATHS))
  if (paths.length === 0) return due
  if ([due.at, ...paths].some(([field]) => field === 'occurredAt'))
    throw invalidArgument(
      'options.due.formerly',
      "is for a renamed field, so neither it nor due.at can be 'occurredAt'",
    )
  return { ...due, formerly: paths }
}

/** Refuses a time that an upcast writes, because timers read the stored one. */
export function refuseWrittenDue(
  due: CheckedDue | undefined,
  filters: readonly CheckedFilter[],
  conversions: KnownConversions,
  origin: FilterOrigin = 'own',
): void {
  const [part, field] = due?.at ?? []
  if (part !== 'payload' || field === undefined) return
  const advice =
    'a timer reads its time from the stored event: name a field that is stored as it is read'
  conversions.refuseWritten(field, filters, 'options.due.at', advice, origin)
}

/** Adds the former paths of a stored consumer with the same field, unless `due` has its own. */
export function withStoredNames(
  due: CheckedDue | undefined,
  stored: CheckedDue | undefined,
): CheckedDue | undefined {
  if (due === undefined || !isDeepStrictEqual(due.at, stored?.at)) return due
  const { at, afterMs, formerly = stored?.formerly } = due
  return { at, afterMs, ...(formerly && { formerly }) }
}

/** Converts the option back to the form in which `consumers.get()` reports it. */
export const shownDue = ({
  at,
  afterMs,
  formerly,
}: CheckedDue): NonNullable<ConsumerInfo['due']> => ({
  at: shownPath(at),
  afterMs,
  ...(formerly && { formerly: formerly.map(shownPath) }),
})

/** Returns the path under which an event has its time, and the value there, which is undefined if it has none. */
export function dueFieldOf(
  { at, formerly = [] }: CheckedDue,
  event: RecordedEvent,
  conversions: KnownConversions,
): { readonly at: readonly string[]; readonly value: unknown } {
  const value = valueAt(at, event)
  if (value !== undefined) return { at, value }
  const names = at[0] === 'payload' ? conversions.namesOf(event.fact, at[1] as string).slice(1) : []
  const paths = [...names.map((name) => at.with(1, name)), ...formerly]
  const former = paths.find((path) => valueAt(path, event) !== undefined)
  return former ? { at: former, value: valueAt(former, event) } : { at, value }
}

/** Returns an event's due time in milliseconds since 1970, or a message that explains why it has none. */
export function dueTimeOf(
  due: CheckedDue,
  event: RecordedEvent,
  conversions: KnownConversions,
): number | string {
  const { at, value } = dueFieldOf(due, event, conversions)
  const time = timeOf(value)
  if (typeof time === 'number') {
    if (at[0] === 'occurredAt' || isPlausible(time + due.afterMs, event)) return time + due.afterMs
    const guess = typeof value === 'number' ? 'seconds instead of milliseconds' : 'a placeholder'
    return `The event has no due time, because ${at.join('.')} is ${describe(value)}, which is more than ${MAX_OVERDUE_YEARS} years before the event, and looks like ${guess}.${ON_RETRY}`
  }
  const isEncrypted = at[0] === 'payload' && value === undefined && event.subject !== undefined
  const problem = isEncrypted
    ? 'is missing or encrypted. due.at reads the stored payload, so list the field in except, in the declaration of its fact or in encrypt'
    : time
  return `The event has no due time, because ${at.join('.')} ${problem}.${value === undefined ? '' : ON_RETRY}`
}

/**
 * A time in seconds, a duration or a placeholder such as 0 would fire at once. An imported event may really be old, so
 * its own time counts too, unless that is in 1970, as it is if the clock is a counter.
 */
function isPlausible(dueAt: number, { recordedAtUs, occurredAt }: RecordedEvent): boolean {
  const occurred = occurredAt?.getTime() ?? 0
  const eventTime = Math.min(recordedAtUs / 1000, occurred < YEAR_MS ? Infinity : occurred)
  return dueAt >= eventTime - MAX_OVERDUE_YEARS * YEAR_MS
}

/** Reads the stored value, without decrypting or upcasting, so that all processes agree on it. */
function valueAt([field, ...members]: readonly string[], event: RecordedEvent): unknown {
  if (field === 'occurredAt') return event.occurredAt?.getTime()
  try {
    let value = field === 'payload' ? event.json() : event.metadata
    for (const name of members)
      value = isRecord(value) && Object.hasOwn(value, name) ? Reflect.get(value, name) : undefined
    return value
  } catch {
    // The payload or metadata is not JSON.
    return undefined
  }
}

/** Converts a field's value to milliseconds since 1970. For an invalid value, it returns the end of a sentence. */
function timeOf(value: unknown): number | string {
  const wanted = 'an ISO 8601 time or milliseconds since 1970'
  if (value === undefined)
    return 'is missing. If the field was renamed, give its former name in the option formerly of the store'
  if (typeof value === 'string') {
    const time = readTime(value)
    if (typeof time !== 'string') return Number((time.ns + NS_PER_MS - 1n) / NS_PER_MS)
    return `is ${describe(value)}, not ${wanted}${time && ` (${time})`}`
  }
  if (typeof value !== 'number' || Math.abs(value) > MAX_TIME_MS)
    return `is ${describe(value)}, not ${wanted}`
  return Math.ceil(value)
}
