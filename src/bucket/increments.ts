// Uploads increments, which contain the bytes appended to the log and the state log. Only one is in flight at a time,
// so the bucket never has a gap.
import { invariant } from '../core/errors/invariant.js'
import { now } from '../core/loop/platform.js'
import type { Bucket } from './backends/bucket.js'
import { type AppendedRange, encodeIncrement, isOfStateLog, type Point } from './format.js'
import { incrementKey } from './keys.js'
import type { LocalFile, Moment } from './source.js'

const PART_BYTES = 16 << 20
/** With a larger backlog a manifest is cheaper, because it uploads each sealed segment only once. */
const BACKLOG_BYTES = 256 << 20

/** How far a log has been uploaded. */
interface Cursor {
  readonly name: string
  readonly salt: string
  readonly end: number
}

interface UploadedState {
  readonly log: Cursor
  readonly state: Cursor | undefined
  /** Undefined between the parts of a split increment. */
  readonly point: Point | undefined
}

interface PendingFile {
  readonly file: LocalFile
  offset: number
}

export interface Backlog {
  readonly replacesState: boolean
  readonly files: PendingFile[]
  /** Whether the only new writes are a node's heartbeats and leases. */
  readonly hasOnlyHeartbeats: boolean
}

export class Increments {
  /** The number of the next increment. */
  next = 1
  /** When the bucket was last brought up to date. */
  sentAt = 0
  #valueWrites = 0
  readonly #bucket: Bucket
  readonly #lease: string
  readonly #signal: AbortSignal
  /** How far the logs are uploaded. Undefined if increments cannot continue from there, and a manifest is needed. */
  #sent: UploadedState | undefined
  /** The increment being sent. A failed request may still arrive, so its key must never be used for different bytes. */
  #inFlight: { readonly body: Buffer; readonly sent: UploadedState } | undefined

  constructor(bucket: Bucket, lease: string, signal: AbortSignal) {
    this.#bucket = bucket
    this.#lease = lease
    this.#signal = signal
  }

  /** Continues from a moment that a manifest covers. */
  startAfter(moment: Moment): void {
    const ends = moment.files().filter(({ isSealed }) => !isSealed)
    const [log, state] = ends.map(({ name, salt, length }) => ({ name, salt, end: length }))
    this.#sent = { log: log as Cursor, state, point: moment.point }
    this.#noteSent(moment)
  }

  /** Whether the increments so far lead from the previous manifest to the newest moment. */
  get areComplete(): boolean {
    return this.#sent !== undefined
  }

  #noteSent(moment: Moment): void {
    this.sentAt = now()
    this.#valueWrites = moment.pin.valueWrites()
  }

  /**
   * Returns the bytes of a moment that the bucket lacks, 'none', or 'manifest' if increments cannot bring it up to
   * date.
   */
  backlogOf(moment: Moment): Backlog | 'none' | 'manifest' {
    const sent = this.#sent
    if (sent === undefined) return 'manifest'
    const all = moment.files(sent.log.name)
    const ofState = all.filter(({ name }) => isOfStateLog(name))
    // A compaction may have replaced the segment before its end was sent.
    const log = pendingAfter(sent.log, all.slice(0, all.length - ofState.length))
    const state = sent.state && pendingAfter(sent.state, ofState)
    const files = [...(log ?? []), ...(state ?? ofState.map((file) => ({ file, offset: 0 })))]
    const bytes = files.reduce((sum, { file, offset }) => sum + file.length - offset, 0)
    if (log === undefined || bytes > BACKLOG_BYTES) {
      this.#sent = undefined
      return 'manifest'
    }
    if (files.length === 0 && sent.point?.log.manifest === moment.point.log.manifest) return 'none'
    const hasOnlyHeartbeats = log.length === 0 && moment.pin.valueWrites() === this.#valueWrites
    return { replacesState: state === undefined && ofState.length > 0, files, hasOnlyHeartbeats }
  }

  async send(moment: Moment, backlog: Backlog): Promise<void> {
    let { replacesState } = backlog
    const { files } = backlog
    invariant(this.#inFlight === undefined, "an increment's key is never used for different bytes")
    do {
      let { log, state } = this.#sent as UploadedState
      if (replacesState) state = undefined
      const ranges: AppendedRange[] = []
      const parts: Uint8Array[] = []
      for (let room = PART_BYTES; files[0] !== undefined && room > 0;) {
        const [unsent] = files
        const { offset } = unsent
        const { name, salt } = unsent.file
        const { bytes, end, isLast } = await moment.pin.read(name, offset, room)
        ranges.push({ name, salt, offset, length: end - offset, size: bytes.length })
        parts.push(bytes)
        if (isOfStateLog(name)) state = { name, salt, end }
        else log = { name, salt, end }
        room -= end - offset
        unsent.offset = end
        if (isLast) files.shift()
      }
      const point = files.length === 0 ? moment.point : undefined
      const body = encodeIncrement({ replacesState, ranges, parts, ...(point && { point }) })
      this.#inFlight = { body, sent: { log, state, point } }
      await this.flush()
      replacesState = false
    } while (files.length > 0)
    this.#noteSent(moment)
  }

  /** Sends the increment in flight, if there is one. After a failure, this repeats it with the same bytes. */
  async flush(): Promise<void> {
    if (this.#inFlight === undefined) return
    await this.#bucket.put(incrementKey(this.#lease, this.next), this.#inFlight.body, this.#signal)
    this.next++
    this.#sent = this.#inFlight.sent
    this.#inFlight = undefined
  }
}

/** Returns the parts of a log's files after a cursor, or undefined if the cursor's file no longer exists. */
function pendingAfter(cursor: Cursor, files: readonly LocalFile[]): PendingFile[] | undefined {
  const nth = files.findIndex(({ name, salt }) => name === cursor.name && salt === cursor.salt)
  if (nth < 0) return undefined
  return files
    .slice(nth)
    .map((file) => ({ file, offset: file.name === cursor.name ? cursor.end : 0 }))
    .filter(({ file, offset }) => file.isSealed || offset < file.length)
}
