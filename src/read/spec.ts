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
const FLAGS_AT = 1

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
  spec[FLAGS_AT] = (spec[FLAGS_AT] as number) | WHOLE
  return spec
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
