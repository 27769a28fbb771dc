// Descriptions of reads, packed for the engine, little-endian: a header, then the entity or the filters.
import type { CheckedFilter } from '../arguments/filter.js'
import type { Window } from '../arguments/window.js'
import { linkStartOf, positionOf } from '../values/checkpoint.js'
import { Packer } from '../values/packer.js'
import { writeFilters } from './filter-packer.js'

const KIND_ALL = 0
const KIND_STREAM = 1
const KIND_QUERY = 2
const KIND_NAMES = 3
const KIND_DELETIONS = 4

const BACKWARDS = 1
const BY_CLOCK = 2
const AFTER_CHECKPOINT = 4
const FOLLOWS = 8
const WHOLE = 16

/** Offsets in the header. A checkpoint's link follows it. */
const AT = { kind: 0, flags: 1, from: 8, after: 16, asOf: 24, limit: 32 } as const
const HEADER = 40
const LINK_BYTES = 8

// One buffer serves all specs, because the native call that takes a spec copies it.
const packer = new Packer()

function writeHeader(kind: number, window: Window, limit: number | undefined): void {
  const { from, after, asOf, backwards, orderBy, follows } = window
  const checkpoint = typeof after === 'string' ? after : undefined
  packer.reset()
  packer.u8(kind)
  packer.u8(
    (backwards === true ? BACKWARDS : 0) |
      (orderBy === 'clock' ? BY_CLOCK : 0) |
      (checkpoint === undefined ? 0 : AFTER_CHECKPOINT) |
      (follows === true ? FOLLOWS : 0),
  )
  packer.u8(0)
  packer.u8(0)
  packer.u32(0)
  packer.f64(from ?? Number.NaN)
  packer.f64(after === undefined ? Number.NaN : positionOf(after))
  packer.f64(asOf ?? Number.NaN)
  packer.f64(limit ?? Number.NaN)
  if (checkpoint !== undefined) packer.raw(linkStartOf(checkpoint))
}

/** Lets a read ask for whole batches. */
export function asWhole(spec: Uint8Array): Uint8Array {
  spec[AT.flags] = (spec[AT.flags] as number) | WHOLE
  return spec
}

export const isFollowing = (spec: Uint8Array): boolean =>
  ((spec[AT.flags] as number) & FOLLOWS) !== 0

/** Gives the number by which a read can go on after a batch, if there is one. */
export function orderOf(spec: Uint8Array): 'position' | 'version' | 'place' | undefined {
  if (isFollowing(spec)) return 'place'
  if (spec[AT.kind] === KIND_STREAM) return 'version'
  const isByClock = ((spec[AT.flags] as number) & BY_CLOCK) !== 0
  return (spec[AT.kind] as number) <= KIND_QUERY && !isByClock ? 'position' : undefined
}

/** Describes the rest of a read after a number of events, of the log up to the same head. */
export function continued(
  spec: Uint8Array,
  { after, head, count }: { readonly after: number; readonly head: number; readonly count: number },
): Uint8Array {
  const flags = spec[AT.flags] as number
  const subject = spec.subarray(HEADER + ((flags & AFTER_CHECKPOINT) === 0 ? 0 : LINK_BYTES))
  const rest = Buffer.concat([spec.subarray(0, HEADER), subject])
  rest[AT.flags] = flags & ~AFTER_CHECKPOINT
  rest.writeDoubleLE(Number.NaN, AT.from)
  rest.writeDoubleLE(after, AT.after)
  if (!isFollowing(spec)) rest.writeDoubleLE(head, AT.asOf)
  rest.writeDoubleLE(rest.readDoubleLE(AT.limit) - count, AT.limit)
  return rest
}

export function allSpec(window: Window, limit: number | undefined): Uint8Array {
  writeHeader(KIND_ALL, window, limit)
  return packer.written()
}

export function streamSpec(entity: string, window: Window, limit: number | undefined): Uint8Array {
  writeHeader(KIND_STREAM, window, limit)
  packer.lengthAndText(entity, 'entity')
  return packer.written()
}

export function querySpec(
  filters: readonly CheckedFilter[],
  window: Window,
  limit: number | undefined,
): Uint8Array {
  writeHeader(KIND_QUERY, window, limit)
  writeFilters(packer, filters)
  return packer.written()
}

/** The coordinates whose names can be listed, in the order of their numbers. */
const COORDINATES = ['entity', 'fact', 'scope', 'tag'] as const
export type Coordinate = (typeof COORDINATES)[number]

export function namesSpec(
  coordinate: Coordinate,
  prefix: string,
  after: string | undefined,
  limit: number | undefined,
): Uint8Array {
  writeHeader(KIND_NAMES, {}, limit)
  packer.u8(COORDINATES.indexOf(coordinate))
  packer.lengthAndText(prefix, 'options.prefix')
  packer.u8(after === undefined ? 0 : 1)
  packer.lengthAndText(after ?? '', 'options.after')
  return packer.written()
}

export function deletionsSpec(limit: number | undefined): Uint8Array {
  writeHeader(KIND_DELETIONS, {}, limit)
  return packer.written()
}
