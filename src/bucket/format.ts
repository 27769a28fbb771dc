// Encodes and validates manifests and increments, as docs/format.md specifies them. Everything from a bucket is
// untrusted, because its names become paths and its lengths become file sizes.
import { createHash } from 'node:crypto'
import { crc32 } from 'node:zlib'
import { type GenericSchema, is } from 'valibot'
import { STORE_FORMAT } from '../core/addon/layouts.js'
import { isRecord } from '../core/errors/describe.js'
import { fromData } from '../core/errors/error-data.js'
import { bucketError } from '../core/errors/errors.js'
import { parseJson, stringifyJson } from '../core/loop/platform.js'
import { INCREMENT_HEADER, MANIFEST, RESTORED_POINT, SETTINGS } from './schemas.js'

/** The format that is written. All earlier ones are read too. */
export const FORMAT = 2
export const MAX_PEAKS = 8
/** Room for hundreds of thousands of segments. */
export const MAX_MANIFEST_BYTES = 256 * 1024 * 1024
/** An increment is split after 16 MiB, but never within a frame, which may have 64 MiB. */
export const MAX_INCREMENT_BYTES = 96 * 1024 * 1024

/** The end of the log or of the state log. */
export interface LogEnd {
  readonly events: number
  /** The log's `MANIFEST` file in hex, reduced to list only the last segment. */
  readonly manifest: string
}

/** A restore point, which is the state of the store at one moment. */
export interface Point {
  /** The store's id. */
  readonly store: string
  /** Milliseconds since 1970. */
  readonly at: number
  /** The sum of the clock's jumps that must not age restore points, which are therefore compared by `at - skipped`. */
  readonly skipped?: number
  /** The times of earlier points that are later than `at`, because the clock has been set back since. */
  readonly peaks?: readonly number[]
  /** The time by the machine's clock, or the newest event's recorded time. It is set only if that is later than `at`. */
  readonly latest?: number
  readonly log: LogEnd
  /**
   * The end of the state log. `current` is the file `state/CURRENT`, and `link` the start of the last event's chain
   * hash.
   */
  readonly state?: LogEnd & { readonly current: string; readonly link?: string }
  readonly tombstones: number
  /** The start of the last event's chain hash. */
  readonly link?: string
  /** The id of the last tombstone. */
  readonly tombstone?: string
  /** The number of events that were lost to damage. */
  readonly lost: number
}

/** A byte range of a file. `size` is its length after compression. */
export interface FileRange {
  readonly offset: number
  readonly length: number
  readonly size: number
}

export interface StoredRange extends FileRange {
  readonly key: string
  readonly sha256: string
}

export interface StoredFile {
  readonly name: string
  readonly salt: string
  /** Contiguous ranges from offset 0. A sealed segment has exactly one. */
  readonly objects: readonly StoredRange[]
  /** The last bytes of the uploaded part of the file, in hex. */
  readonly fingerprint: string
  readonly sealed: boolean
  /** Whether the segment is compressed on disk, and is therefore restored in that form. */
  readonly compressed: boolean
  readonly index?: StoredRange
  /** Set if the segment is cold: the file that replaces it on disk. */
  readonly cold?: StoredRange
  /**
   * A cold segment's files for declared indexes. They are backed up because rebuilding them would download the segment.
   */
  readonly values?: readonly NamedRange[]
}

export interface NamedRange extends StoredRange {
  readonly name: string
}

/** A manifest and its increments, up to but excluding the number `end`. */
export interface HistorySpan {
  readonly manifest: string
  readonly end: number
}

/** A restore point, and the manifest and increments that lead to it. */
export interface RestoredPoint {
  readonly point: Point
  readonly span: HistorySpan
}

/** The settings with which a store was last written. See recorded-settings.ts. */
export interface RecordedSettings {
  readonly historyMs?: number | undefined
  readonly localBytes?: number | undefined
  readonly segmentMaxBytes?: number | undefined
  /** Whether its `durability` was 'bucket'. */
  readonly isDefaultDurability?: boolean | undefined
}

/** The first manifest after a compaction whose purged data the earlier restore points still have. */
export interface DeferredPurge {
  readonly manifest: string
  readonly at: number
  /** The removal mark that becomes `purgedMark` when the earlier restore points have expired. */
  readonly mark: string
}

export interface Manifest {
  /** Set in a manifest that was read. */
  readonly format?: number
  readonly point: Point
  /** The number of the first increment after this manifest. */
  readonly next: number
  /** The history before this manifest. It is absent in the first manifest, and after a purge. */
  readonly parent?: HistorySpan
  readonly files: readonly StoredFile[]
  /** The id of the directory that has uploaded this manifest. */
  readonly directory?: string | undefined
  /**
   * The store's removal mark when the earlier restore points were last purged. The mark changes with each deletion (see
   * bucket/removal-mark.ts), so while the store still has this one, there is nothing to purge.
   */
  readonly purgedMark?: string | undefined
  readonly deferred?: DeferredPurge | undefined
  /** For each change of directory, the digest of the previous directory's last restore point, oldest first. */
  readonly handovers?: readonly string[] | undefined
  /** Absent in the manifests of earlier releases. */
  readonly settings?: RecordedSettings | undefined
}

export interface AppendedRange extends FileRange {
  readonly name: string
  readonly salt: string
}

export interface IncrementHeader {
  /** Whether the state log was replaced, so that a restore must first delete the previous one's files. */
  readonly replacesState: boolean
  readonly ranges: readonly AppendedRange[]
  /** The restore point. If an increment was split, only its last part has one. */
  readonly point?: Point
}

export interface Increment extends IncrementHeader {
  /** The compressed bytes of each range. */
  readonly parts: readonly Uint8Array[]
}

const SKIPPABLE_FRAME = 0x184d2a50
const FRAME_HEADER_BYTES = 8

export const isOfStateLog = (name: string): boolean => name.startsWith('state/')

export const lengthOf = ({ objects }: StoredFile): number =>
  objects.reduce((sum, { length }) => sum + length, 0)

export const objectsOf = ({ files }: Pick<Manifest, 'files'>): StoredRange[] =>
  files.flatMap(({ objects, index = [], cold = [], values = [] }) =>
    objects.concat(index, cold, values),
  )

/** A manifest as it would be in format 1. Buckets keep digests, and an upgrade of a directory must not change its own. */
function inFirstFormat(manifest: string): string {
  const bytes = Buffer.from(manifest, 'hex')
  if (bytes.length < STORE_FORMAT.at + 8) return manifest
  bytes.writeUInt32LE(1, STORE_FORMAT.at)
  bytes.writeUInt32LE(crc32(bytes.subarray(0, -4)), bytes.length - 4)
  return bytes.toString('hex')
}

/** Identifies all that a store holds at a restore point: its events, deletions and values, and their form on disk. */
export function digestOf({ store, log, link, tombstones, tombstone, lost, state }: Point): string {
  const ofLog = [store, log.events, inFirstFormat(log.manifest), link, tombstones, tombstone, lost]
  const ofState = [
    state?.events,
    state && inFirstFormat(state.manifest),
    state?.current,
    state?.link,
  ]
  return createHash('sha256')
    .update([...ofLog, ...ofState].join())
    .digest('hex')
    .slice(0, 32)
}

/** Returns a file's entry without any index or cold file whose object is lost. */
export function withoutLost(
  { index, cold, values, ...file }: StoredFile,
  lost: ReadonlySet<string>,
): StoredFile {
  const isKept = ({ key }: StoredRange): boolean => !lost.has(key)
  return {
    ...file,
    ...(index && isKept(index) && { index }),
    ...(cold && isKept(cold) && { cold }),
    ...(values && { values: values.filter(isKept) }),
  }
}

/** Returns the text that ends a JSON object: a last member with the checksum of everything before it. */
const checksumOf = (before: Buffer | string): string =>
  `,"sha256":"${createHash('sha256').update(before).digest('hex')}"}`
const CHECKSUM_BYTES = 77

function encodeJson(value: Manifest | IncrementHeader): Buffer {
  const before = stringifyJson({ format: FORMAT, ...value }).slice(0, -1)
  return Buffer.from(before + checksumOf(before))
}

export function encodeManifest(manifest: Manifest): Buffer {
  const bytes = encodeJson(manifest)
  if (bytes.length <= MAX_MANIFEST_BYTES) return bytes
  throw bucketError(
    'refused',
    `The store has ${manifest.files.length} segments, which is more than a backup in a bucket can list. Import it into a store with a larger segmentMaxBytes.`,
  )
}

export function encodeIncrement({ parts, ...header }: Increment): Buffer {
  const json = encodeJson(header)
  const frame = Buffer.alloc(FRAME_HEADER_BYTES)
  frame.writeUInt32LE(SKIPPABLE_FRAME, 0)
  frame.writeUInt32LE(json.length, 4)
  return Buffer.concat([frame, json, ...parts])
}

/** `where` names the object in error messages. */
export function decodeManifest(bytes: Buffer, where: string): Manifest {
  return decodeJson<Manifest>(bytes, where, MANIFEST)
}

export function decodeIncrement(bytes: Buffer, where: string): Increment {
  if (bytes.length < FRAME_HEADER_BYTES || bytes.readUInt32LE(0) !== SKIPPABLE_FRAME)
    throw damaged(where)
  let end = FRAME_HEADER_BYTES + bytes.readUInt32LE(4)
  const json = bytes.subarray(FRAME_HEADER_BYTES, end)
  const { replacesState, ranges, point } = decodeJson<IncrementHeader>(
    json,
    where,
    INCREMENT_HEADER,
  )
  const parts = ranges.map(({ size }) => {
    end += size
    return bytes.subarray(end - size, end)
  })
  if (end !== bytes.length) throw damaged(where)
  return { replacesState, ranges, parts, ...(point && { point }) }
}

/** `where` begins with the object's key. */
export function damaged(where: string): Error {
  // Earlier points are found through later manifests, so a restore with `asOf` cannot skip a damaged manifest.
  const advice = where.startsWith('manifests/')
    ? 'Put back an earlier version of it. If it is the newest manifest, you can instead move it out of the prefix: a restore with asOf or --as-of then uses the previous one, and may lack the latest writes.'
    : 'Restore an earlier point with asOf or --as-of, or put back an earlier version of the object.'
  return bucketError(
    'missing',
    `The object ${where} is damaged. ${advice} If the store's own directory is intact, open that instead.`,
  )
}

function decodeJson<T>(bytes: Buffer, where: string, schema: GenericSchema): T {
  if (bytes.subarray(-CHECKSUM_BYTES).toString() !== checksumOf(bytes.subarray(0, -CHECKSUM_BYTES)))
    throw damaged(where)
  let value: unknown
  try {
    value = parseJson(bytes.toString())
  } catch {
    throw damaged(where)
  }
  const { format } = (isRecord(value) ? value : {}) as { readonly format?: unknown }
  if (typeof format === 'number' && format > FORMAT) {
    const message = `The object ${where} has format ${format}, and this version reads format ${FORMAT}: use a newer version.`
    throw fromData({ code: 'ERR_FORMAT', message, path: where })
  }
  if ((format !== 1 && format !== FORMAT) || !is(schema, value)) throw damaged(where)
  return value as T
}

export const isRestoredPoint = (value: unknown): value is RestoredPoint => is(RESTORED_POINT, value)

export const isRecordedSettings = (value: unknown): boolean => is(SETTINGS, value)
