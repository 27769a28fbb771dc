// What the JSON in a bucket must look like. The checks only answer yes or no, and callers keep the parsed value itself,
// so members that this release does not know survive.
import * as v from 'valibot'
import { isRecord } from '../core/errors/describe.js'
import { type Folder, isKeyIn } from './keys.js'

const FILE_MAX_BYTES = 2 ** 32

const upTo = (max: number) => v.pipe(v.number(), v.integer(), v.minValue(0), v.maxValue(max))
const matching = (pattern: RegExp) => v.pipe(v.string(), v.regex(pattern))
const keyIn = (folder: Folder) => v.custom<string>((key) => isKeyIn(folder, key))

const COUNT = upTo(Number.MAX_SAFE_INTEGER)
const TIME = upTo(8.64e15)
const HEX = matching(/^(?:[0-9a-f]{2}){1,256}$/)
const ID = matching(/^[0-9a-f-]{36}$/)

const END = { events: COUNT, manifest: HEX }
const RANGE = { offset: upTo(FILE_MAX_BYTES), length: upTo(FILE_MAX_BYTES), size: COUNT }
const STORED = { ...RANGE, key: keyIn('files/'), sha256: HEX }
const FILE = {
  name: matching(/^(?:state\/\d{10}\/)?segments\/\d{10}(?:\.\d{1,20})?\.seg$/),
  salt: HEX,
}

const POINT = v.object({
  store: ID,
  at: TIME,
  skipped: v.optional(v.pipe(v.number(), v.safeInteger())),
  peaks: v.optional(v.array(COUNT)),
  latest: v.optional(TIME),
  log: v.object(END),
  state: v.optional(v.object({ ...END, current: HEX, link: v.optional(HEX) })),
  tombstones: COUNT,
  link: v.optional(HEX),
  tombstone: v.optional(ID),
  lost: COUNT,
})

const SPAN = v.object({ manifest: keyIn('manifests/'), end: COUNT })
const STORED_RANGE = v.object(STORED)

function areContiguous(ranges: v.InferOutput<typeof STORED_RANGE>[]): boolean {
  let end = 0
  for (const { offset, length } of ranges) end = offset === end ? end + length : -1
  return end > 0
}

// An array would pass for an object whose members are all optional.
export const SETTINGS = v.pipe(
  v.custom<Record<string, unknown>>(isRecord),
  v.object({
    historyMs: v.optional(COUNT),
    localBytes: v.optional(COUNT),
    segmentMaxBytes: v.optional(COUNT),
    isDefaultDurability: v.optional(v.boolean()),
  }),
)

export const RESTORED_POINT = v.object({ point: POINT, span: SPAN })

export const MANIFEST = v.object({
  settings: v.optional(SETTINGS),
  deferred: v.optional(v.object({ manifest: keyIn('manifests/'), at: TIME, mark: v.string() })),
  handovers: v.optional(v.array(HEX)),
  point: POINT,
  next: COUNT,
  parent: v.optional(SPAN),
  files: v.array(
    v.object({
      ...FILE,
      objects: v.pipe(v.array(STORED_RANGE), v.check(areContiguous)),
      fingerprint: HEX,
      sealed: v.boolean(),
      compressed: v.boolean(),
      index: v.optional(STORED_RANGE),
      cold: v.optional(STORED_RANGE),
      values: v.optional(
        v.array(v.object({ ...STORED, name: matching(/^runs\/v[\da-f-]{1,100}\.values$/) })),
      ),
    }),
  ),
})

export const INCREMENT_HEADER = v.object({
  replacesState: v.boolean(),
  ranges: v.array(v.object({ ...FILE, ...RANGE })),
  point: v.optional(POINT),
})
