// Converts arguments to JSON. The server validates them, so this file rejects only values that JSON would silently
// change.

import {
  arrayProblem,
  DATE_REFUSED,
  hasOwnToJson,
  inheritedBy,
  instanceProblem,
  isTemporal,
  TEMPORAL_REFUSED,
} from '../core/codec/lost-in-json.js'
import { invalidArgument } from '../core/errors/coded-error.js'
import { describe, isRecord } from '../core/errors/describe.js'
import { refuseEntityStar, refuseScopeStar } from '../core/validate/no-pattern.js'
import { type Fields, readFields, refuseUnknownKeys } from '../core/validate/options.js'
import type { Filter } from '../types/index.js'
import { keyMissing } from './errors.js'

const EVENT_KEYS = [
  'entity',
  'fact',
  'scope',
  'clock',
  'id',
  'tags',
  'contentType',
  'payload',
  'metadata',
  'expect',
  'encrypt',
] as const
const UUID = /^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/i
const MAX_DEPTH = 1000
/** Later dates are clamped to this one. ISO 8601 ends with the year 9999, which is long after the largest clock. */
const LAST_MS = Date.UTC(9999, 0)

/** Text that is already JSON, and that `jsonOf()` inserts unchanged. */
export class RawJson {
  readonly rawJSON: string

  constructor(text: string) {
    this.rawJSON = text
  }
}

export const listOf = <T>(given: T | readonly T[]): readonly T[] =>
  Array.isArray(given) ? given : [given as T]

/** `instanceof` alone would miss the dates of another realm, and real ones under some fake timers. */
const isDate = (value: unknown): value is Date =>
  value instanceof Date || Object.prototype.toString.call(value) === '[object Date]'

const isBytes = (value: unknown): value is Uint8Array =>
  ArrayBuffer.isView(value) && Object(value)[Symbol.toStringTag] === 'Uint8Array'

const hexOf = (bytes: Uint8Array): string =>
  Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('')

/** Replaces `crypto.randomUUID()`, which pages without HTTPS lack. */
export const randomUuid = (): string =>
  hexOf(crypto.getRandomValues(new Uint8Array(16))).replace(
    /(.{8})(.{4})(.{4})(.{4})/,
    '$1-$2-$3-$4-',
  )

export function checkUuid(id: unknown, argument: string): string {
  if (typeof id === 'string' && UUID.test(id)) return id
  throw invalidArgument(argument, `must be a UUID, not ${describe(id)}`)
}

function base64Of(bytes: Uint8Array): { base64: string } {
  let text = ''
  for (let at = 0; at < bytes.length; at += 8192)
    text += String.fromCharCode(...bytes.subarray(at, at + 8192))
  return { base64: btoa(text) }
}

/**
 * Like `JSON.stringify()`, but rejects values that it would drop or replace. A filter may contain bigints, but neither
 * dates nor undefined. An event may contain neither dates nor Temporal values.
 */
export function jsonOf(given: unknown, path: string, of?: 'filter' | 'event', depth = 0): string {
  const isFilter = of === 'filter'
  const converts =
    !isFilter && !ArrayBuffer.isView(given) && typeof Object(given).toJSON === 'function'
  const value: unknown = converts ? Object(given).toJSON() : given
  const inner = (one: unknown, key: string): string => jsonOf(one, path + key, of, depth + 1)
  if (of === 'event' && (isDate(value) || (isDate(given) && !hasOwnToJson(given))))
    throw invalidArgument(path, DATE_REFUSED)
  if (of === 'event' && (isTemporal(value) || (isTemporal(given) && !hasOwnToJson(given))))
    throw invalidArgument(path, TEMPORAL_REFUSED)
  // The server applies the exact limit, which does not count the levels of a request.
  if (depth > MAX_DEPTH + 1)
    throw invalidArgument(path.slice(0, 100), 'contains itself, or is nested too deeply')
  if (value instanceof RawJson || Object(JSON).isRawJSON?.(value)) return (value as RawJson).rawJSON
  if (typeof value === 'bigint' && isFilter) return `${value}`
  // The server would take the rounded digits as exact ones.
  if (isFilter && Number.isInteger(value) && !Number.isSafeInteger(value))
    throw invalidArgument(path, `is ${value}, which JavaScript may have rounded: pass a bigint`)
  if (
    ['string', 'boolean'].includes(typeof value) ||
    Number.isFinite(value) ||
    (value === null && !isDate(given))
  )
    return JSON.stringify(value)
  if (!Array.isArray(value) && (!isRecord(value) || Symbol.asyncIterator in value))
    throw invalidArgument(
      path,
      `is ${describe(given)}, which ${isFilter ? 'a filter' : 'JSON'} cannot hold`,
    )
  if (Object(value).__v_isRef === true) throw invalidArgument(path, 'is a ref: pass its value')
  const problem =
    of === 'event' && (instanceProblem(value) || (Array.isArray(value) && arrayProblem(value)))
  if (problem) throw invalidArgument(path, problem)
  if (Array.isArray(value)) return `[${Array.from(value, (one, nth) => inner(one, `[${nth}]`))}]`
  const members = Object.entries(value).filter(([, one]) => isFilter || one !== undefined)
  return `{${members.map(([key, one]) => `${JSON.stringify(key)}:${inner(one, `.${key}`)}`)}}`
}

/** Copies an argument that is used after its call, when the caller may have changed it. Getters and inherited values count. */
export function copyOf<T>(value: T): T {
  if (Array.isArray(value)) return Array.from(value, copyOf) as T
  if (isDate(value)) return new Date(value) as T
  if (isBytes(value)) return new Uint8Array(value) as T
  // `jsonOf()` refuses a read, whose copy would be a filter that matches everything.
  if (!isRecord(value) || Symbol.asyncIterator in value || Object(JSON).isRawJSON?.(value))
    return value
  const keys = [...Object.keys(value), ...(inheritedBy(value)?.values ?? [])]
  return Object.fromEntries(keys.map((key) => [key, copyOf(Object(value)[key])])) as T
}

/** Converts a `Date` to ISO 8601, and returns any other value unchanged. */
export function timeOf(value: unknown, argument: string): unknown {
  if (!isDate(value)) return value
  if (Number.isNaN(+value)) throw invalidArgument(argument, 'is an invalid Date')
  return new Date(Math.max(Math.min(+value, LAST_MS), -1)).toISOString()
}

function clockOf(value: unknown, argument: string): unknown {
  if (isDate(value)) return timeOf(value, argument)
  if (isBytes(value)) return hexOf(value)
  throw invalidArgument(argument, `must be a Date or a Uint8Array, not ${describe(value)}`)
}

/** Converts a filter, a query or a list of these to a list of filters. */
export function filtersOf(match: unknown, argument: string): readonly Filter[] {
  return listOf(match).flatMap((one) => {
    if (!isRecord(one)) throw invalidArgument(argument, `must be a filter, not ${describe(one)}`)
    if (!('filters' in one)) return [copyOf(one)]
    if (Object(one).hasWindow)
      throw invalidArgument(
        argument,
        'must be a query without a start, limit, order, signal or decrypt',
      )
    return copyOf(one.filters as Filter[])
  })
}

export function encodeMatch(match: unknown, argument: string): RawJson {
  const filters = filtersOf(match, argument).map((filter) => {
    // The server would take these as patterns.
    for (const one of listOf(filter.entity)) refuseEntityStar(one, `${argument}.entity`)
    for (const one of listOf(filter.scope)) refuseScopeStar(one, `${argument}.scope`)
    // The filter is a copy.
    const bounds = filter.clock as Record<string, unknown> | undefined
    if (isRecord(bounds))
      for (const key in bounds) bounds[key] = clockOf(bounds[key], `${argument}.clock.${key}`)
    return jsonOf(filter, argument, 'filter')
  })
  return new RawJson(`[${filters}]`)
}

export function encodeConditions(unless: unknown): unknown {
  return unless === undefined
    ? undefined
    : listOf(unless).map((condition) => {
        const { match, after } = readFields(condition, 'options.unless', ['match', 'after'])
        return { match: encodeMatch(match, 'options.unless.match'), after }
      })
}

/** `ofCommand` is the entity of an event that names none. */
export function encodeEvent(event: unknown, index: number, ofCommand?: string): RawJson {
  const argument = `events[${index}]`
  if (!isRecord(event)) throw invalidArgument(argument, `must be an object, not ${describe(event)}`)
  refuseUnknownKeys(event, argument, EVENT_KEYS)
  const {
    entity = ofCommand,
    fact,
    scope,
    clock,
    id,
    tags,
    contentType,
    payload,
    metadata,
    expect,
    encrypt,
  } = event as Fields<(typeof EVENT_KEYS)[number]>
  if (encrypt !== undefined) throw keyMissing(`${argument}.encrypt`)
  // The server reads `{ base64 }` as bytes and the string of a `toJSON()` as text, unless the event marks them as JSON.
  const isJson = (value: unknown): boolean => value === Object(value) && !isBytes(value)
  const line = {
    ...{ entity, fact, scope, tags, expect, contentType, payload, metadata },
    ...(isBytes(payload) && { payload: base64Of(payload), payloadIs: 'bytes' }),
    ...(isJson(payload) && { contentType: contentType ?? 'application/json' }),
    ...(isBytes(metadata) && { metadata: base64Of(metadata) }),
    ...(isJson(metadata) && { metadataIs: 'json' }),
    ...(clock !== undefined && { clock: clockOf(clock, `${argument}.clock`) }),
    ...(id !== undefined && { id: checkUuid(id, `${argument}.id`) }),
    // These fields mark an exported event, whose clock and id the server takes literally, even if they are all digits
    // or zeros.
    ...((isBytes(clock) || id !== undefined) && { position: 0, link: '' }),
  }
  return new RawJson(jsonOf(line, argument, 'event'))
}
