// Packs the description of a read, its spec, for the engine. A spec is little-endian: a header, then the entity or the
// filters.

import { COORDINATE, SPEC, SPEC_FLAG, SPEC_KIND } from '../addon/layouts.js'
import { linkStartOf, positionOf } from '../codec/checkpoint.js'
import { Packer } from '../codec/packer.js'
import { PreciseDate } from '../validate/time.js'
import type { CheckedFilter } from './checked-filter.js'
import { writeFilters } from './filter-packer.js'
import type { Window } from './window.js'

const LINK_BYTES = 8

// One buffer serves all specs, because the native call that takes a spec copies it.
const packer = new Packer()

/**
 * Encodes an `asOf` time in milliseconds. An integer includes that whole millisecond. A more precise time is encoded as
 * a fraction, which lies in the middle of the last microsecond to include.
 */
function lastMsOf(date: Date): number {
  if (date.getTime() < 0) return -1
  return date instanceof PreciseDate ? (Number(date.lastNs / 1000n) + 0.5) / 1000 : date.getTime()
}

function writeHeader(kind: number, window: Window, limit: number | undefined): void {
  const { from, after, asOf, backwards, orderBy, follows } = window
  const checkpoint = typeof after === 'string' ? after : undefined
  packer.reset()
  packer.reserve(SPEC.bytes)
  packer.zeros(0, SPEC.bytes)
  packer.at = SPEC.bytes
  const { bytes, view } = packer
  bytes[SPEC.kind] = kind
  bytes[SPEC.flags] =
    (backwards === true ? SPEC_FLAG.backwards : 0) |
    (orderBy === 'clock' ? SPEC_FLAG.byClock : 0) |
    (checkpoint === undefined ? 0 : SPEC_FLAG.afterCheckpoint) |
    (typeof asOf === 'object' ? SPEC_FLAG.asOfTime : 0) |
    (follows === true ? SPEC_FLAG.follows : 0)
  view.setFloat64(SPEC.from, from ?? Number.NaN, true)
  view.setFloat64(SPEC.after, after === undefined ? Number.NaN : positionOf(after), true)
  const end = typeof asOf === 'object' ? lastMsOf(asOf) : asOf
  view.setFloat64(SPEC.asOf, end ?? Number.NaN, true)
  view.setFloat64(SPEC.limit, limit ?? Number.NaN, true)
  if (checkpoint !== undefined) packer.raw(linkStartOf(checkpoint))
}

/** Changes a spec in place to request self-contained batches. */
export function asSelfContained(spec: Uint8Array): Uint8Array {
  spec[SPEC.flags] = (spec[SPEC.flags] as number) | SPEC_FLAG.selfContained
  return spec
}

export const isFollowing = (spec: Uint8Array): boolean =>
  ((spec[SPEC.flags] as number) & SPEC_FLAG.follows) !== 0

export const isStream = (spec: Uint8Array): boolean =>
  spec[SPEC.kind] === SPEC_KIND.stream && !isFollowing(spec)

/** Returns the kind of value after which an interrupted read can resume, or undefined if it cannot be resumed. */
export function orderOf(spec: Uint8Array): 'position' | 'version' | 'checkpoint' | undefined {
  if (isFollowing(spec)) return 'checkpoint'
  if (spec[SPEC.kind] === SPEC_KIND.stream) return 'version'
  if (spec[SPEC.kind] === SPEC_KIND.positions) return 'position'
  const isByClock = ((spec[SPEC.flags] as number) & SPEC_FLAG.byClock) !== 0
  return (spec[SPEC.kind] as number) <= SPEC_KIND.query && !isByClock ? 'position' : undefined
}

/** Returns the spec for the rest of a read that has delivered `count` events. It keeps the original head. */
export function continued(
  spec: Uint8Array,
  { after, head, count }: { readonly after: number; readonly head: number; readonly count: number },
): Uint8Array {
  const flags = spec[SPEC.flags] as number
  const subject = spec.subarray(
    SPEC.bytes + ((flags & SPEC_FLAG.afterCheckpoint) === 0 ? 0 : LINK_BYTES),
  )
  const rest = Buffer.concat([spec.subarray(0, SPEC.bytes), subject])
  rest[SPEC.flags] = flags & ~(SPEC_FLAG.afterCheckpoint | SPEC_FLAG.asOfTime)
  rest.writeDoubleLE(Number.NaN, SPEC.from)
  rest.writeDoubleLE(after, SPEC.after)
  if (!isFollowing(spec)) rest.writeDoubleLE(head, SPEC.asOf)
  rest.writeDoubleLE(rest.readDoubleLE(SPEC.limit) - count, SPEC.limit)
  return rest
}

export function allSpec(window: Window, limit: number | undefined): Uint8Array {
  writeHeader(SPEC_KIND.all, window, limit)
  return packer.written()
}

export function streamSpec(entity: string, window: Window, limit: number | undefined): Uint8Array {
  writeHeader(SPEC_KIND.stream, window, limit)
  packer.lengthAndText(entity, 'entity')
  return packer.written()
}

export function latestSpec(entities: readonly string[]): Uint8Array {
  writeHeader(SPEC_KIND.latest, {}, undefined)
  packer.u32(entities.length)
  packer.lengthAndText(entities.join('\0'), 'entity')
  return packer.written()
}

/** The positions must be in ascending order. */
export function positionsSpec(positions: readonly number[]): Uint8Array {
  writeHeader(SPEC_KIND.positions, {}, undefined)
  packer.u32(positions.length)
  packer.raw(new Uint8Array(new Float64Array(positions).buffer))
  return packer.written()
}

export function querySpec(
  filters: readonly CheckedFilter[],
  window: Window,
  limit: number | undefined,
): Uint8Array {
  writeHeader(SPEC_KIND.query, window, limit)
  writeFilters(packer, filters)
  return packer.written()
}

export function packedFilters(filters: readonly CheckedFilter[]): Uint8Array {
  packer.reset()
  writeFilters(packer, filters)
  return new Uint8Array(packer.written())
}

/** Like `querySpec`, for filters that are packed already. */
export function packedQuerySpec(filters: Uint8Array, window: Window): Uint8Array {
  writeHeader(SPEC_KIND.query, window, window.limit)
  packer.raw(filters)
  return packer.written()
}

export type Coordinate = keyof typeof COORDINATE

export function namesSpec(
  coordinate: Coordinate,
  prefix: string,
  after: string | undefined,
  limit: number | undefined,
): Uint8Array {
  writeHeader(SPEC_KIND.names, {}, limit)
  packer.u8(COORDINATE[coordinate])
  packer.lengthAndText(prefix, 'options.prefix')
  packer.u8(after === undefined ? 0 : 1)
  packer.lengthAndText(after ?? '', 'options.after')
  return packer.written()
}

export function deletionsSpec(limit: number | undefined): Uint8Array {
  writeHeader(SPEC_KIND.deletions, {}, limit)
  return packer.written()
}
