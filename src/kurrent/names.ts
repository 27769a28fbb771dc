// The stream names and event types that have a special meaning in KurrentDB, and the rules for stream names.
import { stringifyJson } from '../core/loop/platform.js'
import { invalid } from './errors.js'

export const ALL = '$all'
export const METADATA_TYPE = '$metadata'
export const TOMBSTONE_TYPE = '$streamDeleted'
export const LINK_TYPE = '$>'
export const STREAM_REFERENCE_TYPE = '$@'
export const METASTREAM_PREFIX = '$$'
export const POLICY_STREAMS = ['$policies', '$authorization-policy-settings']

/** Leaves room for the `$$` of the metastream within the 1,024 bytes of an entity name. */
const MAX_NAME_BYTES = 1022

export const metastreamOf = (stream: string): string => METASTREAM_PREFIX + stream
export const isMetastream = (name: string): boolean => name.startsWith(METASTREAM_PREFIX)

/** Returns the stream that a metastream is about, or any other stream itself. */
export const baseOf = (name: string): string =>
  isMetastream(name) ? name.slice(METASTREAM_PREFIX.length) : name

/** Quotes a name for an error message, keeping enough of a long one to identify it. */
export const quoted = (name: string): string =>
  stringifyJson(name.length > 200 ? `${name.slice(0, 200)}…` : name)

export function isStreamName(name: string): boolean {
  const bytes = Buffer.byteLength(baseOf(name))
  return bytes > 0 && bytes <= MAX_NAME_BYTES && !name.includes('\0') && !name.endsWith('*')
}

export function streamName(name = ''): string {
  if (isStreamName(name)) return name
  throw invalid(
    `A stream name must have 1 to ${MAX_NAME_BYTES} bytes, no NUL and no '*' at its end, unlike ${quoted(name)}.`,
  )
}

/** Whether a stream is computed when it is read, so that nothing can be written to it. */
export const isComputed = (name: string): boolean =>
  /^\$(?:all$|streams$|(?:ce|et|category|idx|persistentsubscription)-)/.test(name)
