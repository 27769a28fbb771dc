// Has the engine write events as lines of JSON, for HTTP, server-sent events, exports and the command line. A line is
// like the event's `toJSON()`, but keeps the stored text of the payload and metadata.
//
// The format is in crates/core/src/lines.rs. This file hands over each event's record and strings, and any payload that
// takes the program's renames or a data key to make.

import { writeLines } from '../core/addon/binding.js'
import { LINE, LINE_FLAG, ROW } from '../core/addon/layouts.js'
import { Packer } from '../core/codec/packer.js'
import { bareEvent, contentBytes, rowOfEvent, type StoredFields } from '../core/read/event.js'
import type { RecordedEvent } from '../types/index.js'
import { renamedPayload } from './served-payload.js'

/**
 * - `'stored'` has the payload as it is stored.
 * - `'served'` gives a renamed field all its names. The stored payload is then in the member `stored`.
 * - `'exact'` also adds the stored text as `payloadText`, if the line's JSON payload has another text.
 * - Fields replace the stored tags, content type and payload, so such a line has no chain hashes.
 */
export type LineForm = 'stored' | ServedForm | StoredFields
export type ServedForm = 'served' | 'exact'

/** An event that is yet to be written, and the texts around it. */
interface Line {
  readonly before: string
  readonly event: RecordedEvent
  readonly form: LineForm
  readonly after: string
}

/** A piece of output. One call of the engine writes many. */
export type Piece = string | Line

/** The usual length of a line without its payload and metadata. */
const FIELDS_BYTES = 400

export const lineOf = (event: RecordedEvent, form: LineForm = 'served'): Piece => ({
  before: '',
  event: bareEvent(event),
  form,
  after: '',
})

/** Puts a piece between two texts. */
export function framed(before: string, piece: Piece, after: string): Piece {
  if (typeof piece === 'string') return before + piece + after
  const { event, form } = piece
  return { before: before + piece.before, event, form, after: piece.after + after }
}

/** Estimates the bytes of a piece. */
export const sizeOf = (piece: Piece): number =>
  typeof piece === 'string' ? piece.length : FIELDS_BYTES + contentBytes(piece.event)

export const textOf = (piece: Piece): string =>
  typeof piece === 'string' ? piece : bytesOf([piece]).toString()

/** Returns the line of one event, without a line break. */
export const writeLine = (event: RecordedEvent, form?: LineForm): string =>
  textOf(lineOf(event, form))

let spare: Packer | undefined

export function bytesOf(pieces: readonly Piece[]): Buffer {
  let packer: Packer | undefined
  let text = ''
  try {
    for (const piece of pieces) {
      if (typeof piece === 'string') text += piece
      else {
        packer = spare ??= new Packer()
        packer.lengthAndText(text + piece.before, 'text')
        pack(packer, piece)
        text = piece.after
      }
    }
    if (packer === undefined) return Buffer.from(text)
    packer.lengthAndText(text, 'text')
    return writeLines(packer.written())
  } finally {
    packer?.reset()
  }
}

function pack(packer: Packer, { event, form }: Line): void {
  const changed = typeof form === 'object' ? form : undefined
  const renamed = form === 'served' || form === 'exact' ? renamedPayload(event) : undefined
  const { tags, contentType } = changed?.fields ?? event
  const [batch, row] = rowOfEvent(event)
  packer.reserve(LINE.bytes)
  const { bytes, view, at } = packer
  view.setFloat64(at + LINE.position, event.position, true)
  view.setFloat64(at + LINE.recordedAtUs, event.recordedAtUs, true)
  bytes[at + LINE.flags] =
    (event.redacted ? LINE_FLAG.redacted : 0) |
    (form === 'exact' ? LINE_FLAG.exact : 0) |
    (renamed === undefined ? 0 : LINE_FLAG.renamed) |
    (changed === undefined ? 0 : LINE_FLAG.changed)
  bytes[at + LINE.payloadKind] = changed?.kind ?? batch.kind(row)
  bytes[at + LINE.tagCount] = tags.length
  bytes.set(batch.previousLinkInBatch(row), at + LINE.previousLink)
  packer.at += LINE.bytes
  packer.lengthAndBytes(batch.record(row))
  packer.lengthAndText(batch.string(row, ROW.entity), 'entity')
  packer.lengthAndText(batch.string(row, ROW.fact), 'fact')
  packer.lengthAndText(batch.string(row, ROW.scope), 'scope')
  for (const tag of tags) packer.lengthAndText(tag, 'tags')
  packer.lengthAndText(contentType, 'contentType')
  const payload = changed?.payload ?? renamed
  if (payload !== undefined) packer.lengthAndBytes(payload)
}
