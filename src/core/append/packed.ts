// Inspects and patches packed submissions without unpacking their events, mainly for RPC.
//
// Every append that is sent over RPC ends with a retry header, which crates/core/src/submission.rs reads.

import { APPEND, APPEND_FLAG, RETRY_HEADER } from '../addon/layouts.js'
import { invalidArgument } from '../errors/errors.js'
import { perProcess, randomBytes } from '../loop/platform.js'

/** The options of an open store that apply to its appends. 0 means that the writer's setting applies. */
export interface AppendSettings {
  readonly maxPayloadBytes: number
  readonly durability: number
}

const TOKEN_RANGE = 2 ** 48
/**
 * The distance between deduplication tokens. The ids of an append's events count up from its token, and must not reach
 * the next token.
 */
const TOKEN_STEP = 2 ** 20
const tokens = perProcess((): { last?: number } => ({}))

function nextToken(): number {
  tokens.last ??= randomBytes(6).readUIntLE(0, 6)
  tokens.last = (tokens.last + TOKEN_STEP) % TOKEN_RANGE
  return tokens.last
}

export const viewOf = (bytes: Uint8Array): DataView =>
  new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)

/** Whether the append at an offset has one of `APPEND_FLAG`. */
export const hasFlag = (submission: Uint8Array, start: number, flag: number): boolean =>
  ((submission[start + APPEND.flags] as number) & flag) !== 0

export function setFlag(submission: Uint8Array, start: number, flag: number): void {
  submission[start + APPEND.flags] = (submission[start + APPEND.flags] as number) | flag
}

/** Returns the revision of the declaration of personal data that outdates the append at an offset, or 0. */
export const markAt = (submission: Uint8Array, start: number): number =>
  viewOf(submission).getUint32(start + APPEND.outdatedBy, true)

export function setMark(submission: Uint8Array, start: number, mark: number): void {
  viewOf(submission).setUint32(start + APPEND.outdatedBy, mark, true)
}

/** Returns the offsets at which the appends of a submission end. Throws if their lengths are inconsistent. */
export function endsOf(submission: Uint8Array): number[] {
  const view = viewOf(submission)
  const ends: number[] = []
  for (let at = 0; at < submission.length;) {
    const length =
      at + APPEND.bytes <= submission.length ? view.getUint32(at + APPEND.length, true) : 0
    at += length
    if (length < APPEND.bytes || at > submission.length)
      throw invalidArgument('submission', 'is malformed')
    ends.push(at)
  }
  return ends
}

/** Whether any append of a submission has conditions. */
export function hasConditions(submission: Uint8Array): boolean {
  const view = viewOf(submission)
  for (let at = 0; at + APPEND.bytes <= submission.length;) {
    if (view.getUint32(at + APPEND.conditionCount, true) > 0) return true
    at += Math.max(view.getUint32(at + APPEND.length, true), APPEND.bytes)
  }
  return false
}

/**
 * Copies a submission, and adds a retry header to each append. `from` is the lowest position at which any of the
 * appends can be stored.
 */
export function withRetryHeaders(
  submission: Uint8Array,
  from: number,
  settings: AppendSettings,
): Uint8Array {
  const ends = endsOf(submission)
  const out = Buffer.allocUnsafe(submission.length + ends.length * RETRY_HEADER.bytes)
  const view = viewOf(out)
  let [start, at] = [0, 0]
  for (const end of ends) {
    const headerAt = at + end - start
    out.set(submission.subarray(start, end), at)
    view.setUint32(at + APPEND.length, end - start + RETRY_HEADER.bytes, true)
    setFlag(out, at, APPEND_FLAG.hasRetryHeader)
    view.setFloat64(headerAt + RETRY_HEADER.token, nextToken(), true)
    view.setFloat64(headerAt + RETRY_HEADER.from, from, true)
    writeSettings(view, headerAt, settings)
    start = end
    at = headerAt + RETRY_HEADER.bytes
  }
  return out
}

function writeSettings(view: DataView, headerAt: number, settings: AppendSettings): void {
  view.setUint32(headerAt + RETRY_HEADER.maxPayloadBytes, settings.maxPayloadBytes, true)
  view.setUint32(headerAt + RETRY_HEADER.durability, settings.durability, true)
}

/**
 * Marks the appends of a submission as resent if `isRepeated` is set, and writes a server's `settings` into their retry
 * headers if those are given.
 */
export function updateRetryHeaders(
  submission: Uint8Array,
  isRepeated: boolean,
  settings?: AppendSettings,
): void {
  const view = viewOf(submission)
  let start = 0
  for (const end of endsOf(submission)) {
    if (
      !hasFlag(submission, start, APPEND_FLAG.hasRetryHeader) ||
      end - start < APPEND.bytes + RETRY_HEADER.bytes
    ) {
      throw invalidArgument('submission', 'has an append without a retry header')
    }
    if (isRepeated) setFlag(submission, start, APPEND_FLAG.repeated)
    if (settings !== undefined) writeSettings(view, end - RETRY_HEADER.bytes, settings)
    start = end
  }
}

/** Returns the sequence number of each append. */
export function sequencesOf(submission: Uint8Array): number[] {
  const view = viewOf(submission)
  const starts = [0, ...endsOf(submission)].slice(0, -1)
  return starts.map((start) => view.getUint32(start + APPEND.sequence, true))
}

/** Compares sequence numbers, allowing for their wrap-around at 2^32. */
export const isAtOrAfter = (sequence: number, other: number): boolean =>
  ((sequence - other) | 0) >= 0

/** Joins the parts of a large append. Its header was packed before its length was known. */
export function joinStaged(parts: readonly Uint8Array[]): Uint8Array {
  const append = Buffer.concat(parts)
  viewOf(append).setUint32(APPEND.length, append.length, true)
  return append
}

/**
 * Cancels an append in a submission, and returns whether it was found. The append is marked rather than removed, so
 * that outcomes keep their order.
 */
export function withdrawFrom(submission: Uint8Array, sequence: number): boolean {
  const view = viewOf(submission)
  for (let at = 0; at < submission.length; at += view.getUint32(at + APPEND.length, true)) {
    if (view.getUint32(at + APPEND.sequence, true) !== sequence) continue
    setFlag(submission, at, APPEND_FLAG.withdrawn)
    return true
  }
  return false
}

/**
 * Refuses the append at an offset. It still goes to the engine, which keeps its outcome in order, and answers with the
 * earlier receipt if it repeats an append that is stored. `withReasons()` explains any other outcome to its sender.
 */
export const refuseAppend = (submission: Uint8Array, start: number): void =>
  setFlag(submission, start, APPEND_FLAG.refused)

/** Returns the number of a submission's appends that are not withdrawn. */
export function countWanted(submission: Uint8Array): number {
  const view = viewOf(submission)
  let count = 0
  for (let at = 0; at < submission.length; at += view.getUint32(at + APPEND.length, true))
    if (!hasFlag(submission, at, APPEND_FLAG.withdrawn)) count++
  return count
}

export const beginsWithdrawn = (submission: Uint8Array): boolean =>
  hasFlag(submission, 0, APPEND_FLAG.withdrawn)
