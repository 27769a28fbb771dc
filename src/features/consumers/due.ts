// The option `due`, which turns events into timers. This file validates the option, and computes an event's due time.
// `run/timers.ts` runs the timers.

import { describe, isRecord } from '../../base/describe.js'
import { invalidArgument } from '../../base/errors.js'
import { integer, readFields } from '../../base/validate/options.js'
import { NS_PER_MS, readTime } from '../../base/validate/time.js'
import { checkMemberPath, shownPath } from '../../log/read/member-path.js'
import type { Due, RecordedEvent } from '../../types/index.js'

export interface CheckedDue {
  /** The path of the field that holds the time, such as `['payload', 'endsAt']`. */
  readonly at: readonly string[]
  readonly afterMs: number
  /** Earlier paths of that field. Absent if there are none, because this object is compared as JSON with stored ones. */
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

export function checkDue(value: unknown): CheckedDue | undefined {
  if (value === undefined) return undefined
  const {
    at = 'occurredAt',
    afterMs = 0,
    formerly = [],
  } = readFields(value, 'options.due', ['at', 'afterMs', 'formerly'])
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

/** Converts the option back to the form in which `consumers.get()` reports it. */
export const shownDue = ({ at, afterMs, formerly }: CheckedDue): Due => ({
  at: shownPath(at),
  afterMs,
  ...(formerly && { formerly: formerly.map(shownPath) }),
})

/** Returns the path under which an event has its time, and the value there, which is undefined if it has none. */
export function dueFieldOf(
  { at, formerly }: CheckedDue,
  event: RecordedEvent,
): { readonly at: readonly string[]; readonly value: unknown } {
  const value = valueAt(at, event)
  const former = value === undefined && formerly?.find((path) => valueAt(path, event) !== undefined)
  return former ? { at: former, value: valueAt(former, event) } : { at, value }
}

/** Returns an event's due time in milliseconds since 1970, or a message that explains why it has none. */
export function dueTimeOf(due: CheckedDue, event: RecordedEvent): number | string {
  const { at, value } = dueFieldOf(due, event)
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
    return 'is missing. If the field was renamed, list its former path in due.formerly'
  if (typeof value === 'string') {
    const time = readTime(value)
    if (typeof time !== 'string') return Number((time.ns + NS_PER_MS - 1n) / NS_PER_MS)
    return `is ${describe(value)}, not ${wanted}${time && ` (${time})`}`
  }
  if (typeof value !== 'number' || Math.abs(value) > MAX_TIME_MS)
    return `is ${describe(value)}, not ${wanted}`
  return Math.ceil(value)
}
