// Decodes the packed, little-endian batches in which the engine returns events. A batch has a header, the records as
// they are stored in the log, one row per record with the offsets of its fields, and optionally the previous links.
//
// An ordinary batch refers to strings and links in the store's files, which its `BatchSource` looks up on demand. A
// self-contained batch includes the previous links and a string table, so it works without the store.

import type { Bytes, Checkpoint, RecordedEvent } from '../../types/index.js'
import {
  BATCH,
  BATCH_FLAG,
  LIST,
  NAME_ROW,
  PART,
  PAYLOAD_KIND,
  RECORD,
  ROW,
  ROW_FLAG,
} from '../addon/layouts.js'
import { checkpointOf } from '../codec/checkpoint.js'
import { encryptionMissing, isEnvelopeType } from '../codec/envelope-type.js'
import { kindOf } from '../codec/payload.js'
import { readUuid } from '../codec/uuid.js'
import type { Convert } from './known-conversions.js'
import { partLink, StringTable, stringTableAt } from './string-table.js'
import type { Texts } from './texts.js'

/** The offset of a record's flags, and two of them. docs/format.md specifies them. */
const [RECORD_FLAGS, LAST_OF_APPEND, SUPPLIED_ID] = [44, 0x01, 0x02]

const LINK_BYTES = 32
const UUID_BYTES = 16
const ENCRYPTED = 0x100

/** Whether a packed batch is the last one of its read. */
export function isLast(bytes: Uint8Array): boolean {
  return ((bytes[BATCH.flags] as number) & BATCH_FLAG.last) !== 0
}

function isSelfContained(bytes: Uint8Array): boolean {
  return ((bytes[BATCH.flags] as number) & BATCH_FLAG.selfContained) !== 0
}

/**
 * Wraps a packed batch. The events of a self-contained batch cannot be read from the store again, so their byte fields
 * point into a copy of the batch, which a program may safely transfer. If the bytes are shared with other readers, each
 * byte field is a copy.
 */
export function batchOf(bytes: Uint8Array, source: BatchSource, isShared = false): EventBatch {
  if (isShared) return new CopyingBatch(bytes, source)
  return isSelfContained(bytes)
    ? new SelfContainedBatch(bytes, source)
    : new EventBatch(bytes, source)
}

/** Returns the positions of a packed batch's events, or undefined if the batch is empty or self-contained. */
export function positionsIn(bytes: Uint8Array): Iterable<number> | undefined {
  if (isSelfContained(bytes)) return undefined
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  const count = view.getUint32(BATCH.count, true)
  if (count === 0) return undefined
  const at = view.getUint32(BATCH.rowsAt, true) + ROW.position
  const first = view.getFloat64(at, true)
  if (view.getFloat64(at + (count - 1) * ROW.bytes, true) === first + count - 1)
    return new Range(first, count)
  const positions: number[] = []
  for (let nth = 0; nth < count; nth++) positions.push(view.getFloat64(at + nth * ROW.bytes, true))
  return positions
}

class Range implements Iterable<number> {
  readonly #first: number
  readonly #count: number

  constructor(first: number, count: number) {
    this.#first = first
    this.#count = count
  }

  *[Symbol.iterator](): Iterator<number> {
    for (let nth = 0; nth < this.#count; nth++) yield this.#first + nth
  }
}

/** Provides the strings and links that events need but their batch lacks. */
export interface BatchSource {
  readonly texts: Texts
  /** Self-contained copies of the events, by position. If present, they are used instead of the methods below. */
  readonly copies?: ReadonlyMap<number, EventBatch> | undefined
  /** Looks up a string that `texts` does not have, for the event at a position. */
  text(position: number, serial: number, reference: number): string
  /** Returns the previous links of the events at these positions. It may return fewer, but always the first. */
  previousLinks(positions: Float64Array): Bytes
  /** Returns the event at a position again, as a packed batch. */
  event(position: number): Uint8Array
  /** Runs a step of a read whose events will use this source. */
  during?<T>(step: () => Promise<T>): Promise<T>
  /** Applies the renames, and the option `upcast`. */
  readonly upcast?: Convert | undefined
  readonly envelopes: EnvelopeReader | undefined
}

/** The key that an encrypted event was read with. */
export interface EventKey {
  readonly isErased: boolean
}

type StoredEvent = Pick<RecordedEvent, 'entity' | 'fact' | 'position' | 'contentType'>

/** The side of the payload hook that decodes a batch. See ../payload-hook.ts. */
export interface EnvelopeReader {
  subjectAt(batch: EventBatch, row: number): string | undefined
  payloadAt(batch: EventBatch, row: number, event: StoredEvent): unknown
  /** Returns the content type and the bytes that were encrypted. */
  contentAt(
    batch: EventBatch,
    row: number,
    event: StoredEvent,
  ): { readonly contentType: string; readonly payload: Buffer }
  /** Notes that a program has again read a payload which this key has decrypted. */
  noteReadAgain(key: EventKey): void
}

/** The number of previous links that are fetched together, which takes a fraction of a millisecond. */
const LINKS_AT_ONCE = 256

/**
 * The text of the most recently decoded batch. It is kept outside the batch, where it would stay in memory for as long
 * as any of the batch's events.
 */
const decoded = { serial: 0, text: '' }

export class EventBatch {
  readonly count: number
  readonly view: DataView
  /** Whether it is the last batch of its read. */
  readonly last: boolean
  readonly #isShortAscii: boolean
  readonly #bytes: Uint8Array
  // Cached, because the getters of a typed array cost a call each time.
  readonly #buffer: ArrayBuffer
  readonly #byteOffset: number
  readonly #source: BatchSource
  readonly #texts: Texts
  readonly #hasPreviousLinks: boolean
  readonly #rowsAt: number
  #wrapped: Buffer | undefined
  /** Equals `decoded.serial` while `decoded` holds this batch's text. */
  #decodedSerial = -1
  #copying: EventBatch | undefined
  // Caches the last content type and its encoding, because neighbouring events often share it.
  #typeSerial = -1
  #type = -1
  #encoding: number = PAYLOAD_KIND.none
  /** The data keys of the encrypted events, indexed by `#keyIndex()`. */
  #keys: (EventKey | undefined)[] | undefined
  /** The cached previous links of consecutive rows. `#linksFrom` is the offset of the first of those rows. */
  #links: Bytes | undefined
  #linksFrom = 0

  constructor(bytes: Uint8Array, source: BatchSource) {
    const { buffer, byteOffset } = bytes
    const view = new DataView(buffer, byteOffset, bytes.length)
    const flags = view.getUint32(BATCH.flags, true)
    this.view = view
    this.count = view.getUint32(BATCH.count, true)
    this.last = (flags & BATCH_FLAG.last) !== 0
    this.#isShortAscii = (flags & BATCH_FLAG.shortAscii) !== 0
    this.#bytes = bytes
    this.#buffer = buffer as ArrayBuffer
    this.#byteOffset = byteOffset
    this.#source = source
    this.#texts = (flags & BATCH_FLAG.selfContained) === 0 ? source.texts : new StringTable(view)
    this.#hasPreviousLinks = (flags & BATCH_FLAG.previousLinks) !== 0
    this.#rowsAt = view.getUint32(BATCH.rowsAt, true)
  }

  /** The head that bounds the read; -1 if the log is empty. */
  get head(): number {
    return this.view.getFloat64(BATCH.head, true)
  }

  /** The bytes, for decoding text. */
  get buffer(): Buffer {
    this.#wrapped ??= Buffer.from(this.#buffer, this.#byteOffset, this.#bytes.byteLength)
    return this.#wrapped
  }

  get upcast(): Convert | undefined {
    return this.#source.upcast
  }

  /** Throws in a store without a payload hook. */
  get envelopes(): EnvelopeReader {
    const { envelopes } = this.#source
    if (envelopes === undefined) throw encryptionMissing('An encrypted payload')
    return envelopes
  }

  /**
   * False if the batch's memory was detached. A program can do that by transferring an event's bytes, as a byte stream
   * does, and Node.js prevents it only in some cases.
   */
  get hasMemory(): boolean {
    return this.#bytes.length > 0
  }

  /** Finds an event again after this batch's memory was detached, and returns its new batch and row. */
  again(position: number, row: number): readonly [batch: EventBatch, row: number] {
    const batch =
      this.#source.copies?.get(position) ??
      new EventBatch(this.#source.event(position), this.#source)
    batch.setKey(batch.row(0), this.keyOf(row))
    return [batch, batch.row(0)]
  }

  /** A view of this batch whose byte fields are copies, for code that may modify them. */
  get copying(): EventBatch {
    if (this instanceof CopyingBatch) return this
    this.#copying ??= new CopyingBatch(this.#bytes, this.#source)
    this.#copying.#keys = this.#keys
    return this.#copying
  }

  /** Returns the offset of an event's row. */
  row(index: number): number {
    return this.#rowsAt + index * ROW.bytes
  }

  #u32(at: number): number {
    return this.view.getUint32(at, true)
  }

  /** Returns the string that a field of a row refers to. */
  string(row: number, field: number): string {
    const reference = this.#u32(row + field)
    if (reference === 0) return ''
    return this.#texts.get(this.#u32(row + ROW.serial), reference) ?? this.#uncached(row, field)
  }

  #uncached(row: number, field: number): string {
    const copy = this.#copyOf(row)
    return copy?.string(copy.row(0), field) ?? this.#string(row, this.#u32(row + field))
  }

  #copyOf(row: number): EventBatch | undefined {
    return this.#source.copies?.get(this.view.getFloat64(row + ROW.position, true))
  }

  #string(row: number, reference: number): string {
    if (reference === 0) return ''
    const serial = this.#u32(row + ROW.serial)
    return (
      this.#texts.get(serial, reference) ??
      this.#source.text(this.view.getFloat64(row + ROW.position, true), serial, reference)
    )
  }

  /** Returns the kind of the payload as it is stored, one of `PAYLOAD_KIND`. */
  kind(row: number): number {
    return this.encoding(row) & ~ENCRYPTED
  }

  /** Whether an event has the content type of an envelope. */
  isEncrypted(row: number): boolean {
    return (this.encoding(row) & ENCRYPTED) !== 0
  }

  /** Returns the payload's kind combined with the flag `ENCRYPTED`. Keep it short, so that V8 inlines it into scans. */
  encoding(row: number): number {
    const type = this.#u32(row + ROW.contentType)
    if (type === 0) return PAYLOAD_KIND.none
    const serial = this.#u32(row + ROW.serial)
    if (type !== this.#type || serial !== this.#typeSerial) this.#readType(row, type, serial)
    return this.#encoding
  }

  #readType(row: number, type: number, serial: number): void {
    const contentType = this.string(row, ROW.contentType)
    this.#encoding = kindOf(contentType) | (isEnvelopeType(contentType) ? ENCRYPTED : 0)
    this.#type = type
    this.#typeSerial = serial
  }

  keyOf(row: number): EventKey | undefined {
    return this.#keys?.[this.#keyIndex(row)]
  }

  setKey(row: number, key: EventKey | undefined): void {
    if (key === undefined) return
    this.#keys ??= new Array(this.count)
    this.#keys[this.#keyIndex(row)] = key
  }

  /** The rows in a slab (see point-reads.ts) are not adjacent, but they never overlap, so the index is still unique. */
  #keyIndex(row: number): number {
    return Math.floor((row - this.#rowsAt) / ROW.bytes)
  }

  slice(offset: number, length: number): Bytes {
    return new Uint8Array(this.#buffer, this.#byteOffset + offset, length)
  }

  /** Returns the kind of the metadata, one of `METADATA_KIND`. */
  metadataKind(row: number): number {
    return this.view.getUint8(row + ROW.metadataKind) & ~ROW_FLAG.redacted
  }

  isRedacted(row: number): boolean {
    return (this.view.getUint8(row + ROW.metadataKind) & ROW_FLAG.redacted) !== 0
  }

  payload(row: number): Bytes {
    return this.slice(this.#u32(row + ROW.payloadOffset), this.#u32(row + ROW.payloadLength))
  }

  /**
   * Returns a payload as text if that is cheap, or else undefined. A short ASCII batch is decoded whole when its first
   * payload is read, which saves a native call for each of the others. The result retains all of that text, so use it
   * only for parsing.
   */
  asciiPayload(row: number): string | undefined {
    if (this.#isShortAscii && row === this.#rowsAt) {
      decoded.text = this.buffer.toString('latin1', 0, this.#rowsAt)
      this.#decodedSerial = ++decoded.serial
    }
    if (this.#decodedSerial !== decoded.serial) return undefined
    const offset = this.#u32(row + ROW.payloadOffset)
    return decoded.text.substring(offset, offset + this.#u32(row + ROW.payloadLength))
  }

  contentBytes(row: number): number {
    return this.#u32(row + ROW.payloadLength) + this.#u32(row + ROW.metadataLength)
  }

  metadata(row: number): Bytes {
    const length = this.#u32(row + ROW.metadataLength)
    return this.slice(this.#u32(row + ROW.payloadOffset) - length, length)
  }

  /** Returns a view of an event's record, which must not reach the program. */
  record(row: number): Uint8Array {
    const start = this.#u32(row + ROW.record)
    const end = this.#u32(row + ROW.payloadOffset) + this.#u32(row + ROW.payloadLength)
    return new Uint8Array(this.#buffer, this.#byteOffset + start, end - start)
  }

  link(row: number): Bytes {
    return this.slice(this.#u32(row + ROW.record) + RECORD.link, LINK_BYTES)
  }

  hasGeneratedId(row: number): boolean {
    return (this.#recordFlags(row) & SUPPLIED_ID) === 0
  }

  isLastOfAppend(row: number): boolean {
    return (this.#recordFlags(row) & LAST_OF_APPEND) !== 0
  }

  #recordFlags(row: number): number {
    return this.view.getUint8(this.#u32(row + ROW.record) + RECORD_FLAGS)
  }

  previousLink(row: number): Bytes {
    const index = (row - this.#rowsAt) / ROW.bytes
    if (this.#hasPreviousLinks) {
      const at = this.row(this.count) + index * LINK_BYTES
      // Leading zeros may mean that the link was unreadable. In that case, ask the engine below.
      if (this.#u32(at) !== 0) return this.slice(at, LINK_BYTES)
    }
    if (this.view.getFloat64(row + ROW.version, true) === 0) return new Uint8Array(LINK_BYTES)
    const copy = this.#copyOf(row)
    if (copy !== undefined) return copy.previousLink(copy.row(0))
    const rowsFromFirst = (row - this.#linksFrom) / ROW.bytes
    let links = this.#links
    let at = rowsFromFirst * LINK_BYTES
    if (links === undefined || at < 0 || at >= links.length || !Number.isInteger(rowsFromFirst)) {
      // Also fetch the links of the following events, which will probably be needed. A slab (see point-reads.ts) has no
      // table of rows, so its links are fetched one at a time.
      links = this.#fetchPreviousLinks(
        row,
        Math.max(1, Math.min(this.count - index, LINKS_AT_ONCE)),
      )
      at = 0
    }
    return new Uint8Array(links.buffer, links.byteOffset + at, LINK_BYTES)
  }

  /**
   * Like `previousLink()`, but takes the link from the row before if that is the entity's previous event, as in a stream.
   * It is not for a program, which may have changed those bytes.
   */
  previousLinkInBatch(row: number): Bytes {
    const before = row - ROW.bytes
    const follows =
      !this.#hasPreviousLinks &&
      before >= this.#rowsAt &&
      row < this.row(this.count) &&
      this.view.getFloat64(before + ROW.version, true) + 1 ===
        this.view.getFloat64(row + ROW.version, true) &&
      this.string(before, ROW.entity) === this.string(row, ROW.entity)
    return follows ? this.link(before) : this.previousLink(row)
  }

  /** Fetches and caches the previous links of `count` rows, starting at `row`. */
  #fetchPreviousLinks(row: number, count: number): Bytes {
    const positions = new Float64Array(count)
    for (let i = 0; i < count; i++) {
      positions[i] = this.view.getFloat64(row + i * ROW.bytes + ROW.position, true)
    }
    const links = this.#source.previousLinks(positions)
    this.#links = links
    this.#linksFrom = row
    return links
  }

  #idAt(row: number): number {
    return this.#u32(row + ROW.record) + this.view.getUint8(row + ROW.idAt)
  }

  id(row: number): string {
    return readUuid(this.#bytes, this.#idAt(row))
  }

  clock(row: number): Bytes {
    const length = this.view.getUint8(row + ROW.clockLength)
    return this.slice(this.#idAt(row) - length, length)
  }

  tags(row: number): readonly string[] {
    const count = this.view.getUint8(row + ROW.tagCount)
    if (count === 0) return NO_TAGS
    const copy = this.#copyOf(row)
    if (copy !== undefined) return copy.tags(copy.row(0))
    return Object.freeze(this.#tagReferences(row, count).map((tag) => this.#string(row, tag)))
  }

  /** Whether an event has an ASCII tag. Tags are sorted, so a binary search avoids looking up most of their texts. */
  hasTag(row: number, wanted: string): boolean {
    const count = this.view.getUint8(row + ROW.tagCount)
    if (count === 0) return false
    const copy = this.#copyOf(row)
    if (copy !== undefined) return copy.hasTag(copy.row(0), wanted)
    const references = this.#tagReferences(row, count)
    for (let low = 0, high = count; low < high;) {
      const middle = (low + high) >> 1
      const tag = this.#string(row, references[middle] as number)
      if (tag === wanted) return true
      if (tag < wanted) low = middle + 1
      else high = middle
    }
    return false
  }

  /** Reads the string references of an event's tags. The record stores them as LEB128, after the tag count. */
  #tagReferences(row: number, count: number): number[] {
    const references: number[] = []
    let at = this.#idAt(row) + UUID_BYTES + 1
    for (let i = 0; i < count; i++) {
      let reference = 0
      for (let shift = 0, more = true; more; shift += 7) {
        const byte = this.#bytes[at++] as number
        reference |= (byte & 0x7f) << shift
        more = byte >= 0x80
      }
      references.push(reference >>> 0)
    }
    return references
  }

  /** Copies one event into a batch of its own, with its previous link and its strings. */
  alone(row: number): EventBatch {
    const copy = this.#copyOf(row)
    copy?.setKey(copy.row(0), this.keyOf(row))
    if (copy !== undefined) return copy
    const record = this.#u32(row + ROW.record)
    const payload = this.#u32(row + ROW.payloadOffset)
    const content = this.record(row)
    const rowsAt = BATCH.bytes + content.length
    const bytes = new Uint8Array(rowsAt + ROW.bytes + LINK_BYTES)
    bytes.set(content, BATCH.bytes)
    bytes.set(this.#bytes.subarray(row, row + ROW.bytes), rowsAt)
    bytes.set(this.previousLink(row), rowsAt + ROW.bytes)
    const view = new DataView(bytes.buffer)
    view.setUint32(BATCH.count, 1, true)
    view.setUint32(BATCH.flags, BATCH_FLAG.previousLinks, true)
    view.setUint32(BATCH.rowsAt, rowsAt, true)
    view.setUint32(rowsAt + ROW.record, BATCH.bytes, true)
    view.setUint32(rowsAt + ROW.payloadOffset, BATCH.bytes + payload - record, true)
    const texts = this.#textsOf(row)
    const source = { ...NO_SOURCE, texts, upcast: this.upcast, envelopes: this.#source.envelopes }
    const batch = new CopyingBatch(bytes, source)
    batch.setKey(rowsAt, this.keyOf(row))
    return batch
  }

  /** Returns all strings of an event. */
  #textsOf(row: number): Texts {
    const fields = [ROW.entity, ROW.fact, ROW.scope, ROW.contentType]
    const count = this.view.getUint8(row + ROW.tagCount)
    const own = fields.map((field) => this.#u32(row + field))
    const references = [...own, ...this.#tagReferences(row, count)]
    const texts = new Map(references.map((each) => [each, this.#string(row, each)]))
    return textsIn(texts)
  }
}

/**
 * Defined outside the class, because a closure created in a method would retain the batch, and so the store's files.
 */
function textsIn(texts: ReadonlyMap<number, string>): Texts {
  return { get: (_serial, reference) => texts.get(reference) }
}

/** A batch that never exposes its memory: the byte fields of its events are copies. */
class CopyingBatch extends EventBatch {
  override slice(offset: number, length: number): Bytes {
    return super.slice(offset, length).slice()
  }
}

/**
 * A batch whose events cannot be read again. Their byte fields are views of one shared copy, because copying each field
 * would cost more than all the other work. If a program transfers that copy, the events fall back to the original.
 */
class SelfContainedBatch extends EventBatch {
  #copy: Bytes | undefined
  // Cached, because the getter of a typed array costs a call each time.
  #copyBuffer!: ArrayBuffer

  override get hasMemory(): boolean {
    return this.#copy === undefined || this.#copy.length > 0
  }

  override again(_position: number, row: number): readonly [EventBatch, number] {
    return [this.copying, row]
  }

  override slice(offset: number, length: number): Bytes {
    if (this.#copy === undefined) {
      // slice() would write zeros first.
      this.#copy = new Uint8Array(super.slice(0, this.view.byteLength))
      this.#copyBuffer = this.#copy.buffer
    }
    return new Uint8Array(this.#copyBuffer, offset, length)
  }
}

const NO_TAGS: readonly string[] = Object.freeze([])

const NO_SOURCE = { text: neverAsked, previousLinks: neverAsked, event: neverAsked }

/** Stands in for the source's methods in a detached event, which never calls them. */
function neverAsked(): never {
  throw new Error('a detached event has its previous link, and keeps its memory')
}

/** A batch whose items are decoded in parts, to avoid blocking the event loop and to keep garbage collections short. */
export interface DecodedBatch<T> {
  readonly count: number
  /** Whether it is the last batch of its read. */
  readonly last: boolean
  /** The head that bounds the read; -1 if the log is empty. */
  readonly head: number
  /** The parts in which the items are delivered. If absent, each part has a fixed number of items. */
  readonly parts?: readonly BatchPart[]
  /** Decodes the items from index `from` up to, but not including, `to`. */
  items(from: number, to: number): T[]
}

/** A slice of a follower's batch that is delivered as a unit. */
export interface BatchPart {
  /** The index in the batch of the first event after this part. */
  readonly end: number
  /** Once this part is delivered, so is every match up to this position. -1 is the start of the log. */
  readonly upTo: number
  /** The same position as a checkpoint, if the batch is self-contained. */
  readonly checkpoint: Checkpoint | undefined
}

/** Decodes the parts of a follower's batch, and the gaps between its events. */
export function decodeParts(bytes: Uint8Array): {
  readonly parts: BatchPart[]
  readonly gaps: Gap[]
} {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  const parts: BatchPart[] = []
  const gaps: Gap[] = []
  const end = isSelfContained(bytes) ? stringTableAt(view) : bytes.byteLength
  const checkpointAt = (position: number): Checkpoint | undefined => {
    if (!isSelfContained(bytes)) return undefined
    return position < 0 ? '' : checkpointOf(position, partLink(view, parts.length))
  }
  for (let at = view.getUint32(BATCH.partsAt, true); at < end; at += PART.bytes) {
    const position = view.getFloat64(at + PART.position, true)
    const events = view.getUint32(at + PART.missed, true)
    if (events > 0) gaps.push({ last: position, events })
    else
      parts.push({
        upTo: position,
        end: view.getUint32(at + PART.end, true),
        checkpoint: checkpointAt(position),
      })
  }
  return { parts, gaps }
}

/**
 * Returns the point from which a read can resume after a batch that is not its last. `after` is the position or version
 * of the batch's last event, or for a follower the position that its last part reaches.
 */
export function readUpTo(
  bytes: Uint8Array,
  order: 'position' | 'version' | 'checkpoint',
): { readonly after: number; readonly head: number; readonly count: number } {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  const count = view.getUint32(BATCH.count, true)
  const lastRow = view.getUint32(BATCH.rowsAt, true) + (count - 1) * ROW.bytes
  const after =
    order === 'checkpoint'
      ? (decodeParts(bytes).parts.at(-1)?.upTo ?? -1)
      : view.getFloat64(lastRow + ROW[order], true)
  return { after, head: view.getFloat64(BATCH.head, true), count }
}

/** Reads the header of a packed list of something other than events. */
export function listHeader(view: DataView): Pick<DecodedBatch<never>, 'count' | 'last' | 'head'> {
  return {
    count: view.getUint32(LIST.count, true),
    last: (view.getUint32(LIST.flags, true) & BATCH_FLAG.last) !== 0,
    head: Number.NaN,
  }
}

/** A name, with the number of events that have it. */
export interface NameInfo {
  readonly name: string
  readonly events: number
  readonly version: number
  readonly position: number
}

/** Decodes a packed batch of names. `infoOf` converts each row to an item. */
export function decodeNames<T>(bytes: Uint8Array, infoOf: (row: NameInfo) => T): DecodedBatch<T> {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  const item = (index: number): T => {
    const at = LIST.bytes + index * NAME_ROW.bytes
    const offset = view.getUint32(at + NAME_ROW.nameOffset, true)
    const length = view.getUint32(at + NAME_ROW.nameLength, true)
    return infoOf({
      name: buffer.toString('utf8', offset, offset + length),
      events: view.getFloat64(at + NAME_ROW.events, true),
      version: view.getFloat64(at + NAME_ROW.version, true),
      position: view.getFloat64(at + NAME_ROW.position, true),
    })
  }
  return {
    ...listHeader(view),
    items: (from, to) => Array.from({ length: to - from }, (_, nth) => item(from + nth)),
  }
}

/** Events that a follower has missed between two delivered events, because retention had hidden them. */
export interface Gap {
  /** The position of the last missed event. */
  readonly last: number
  readonly events: number
}
