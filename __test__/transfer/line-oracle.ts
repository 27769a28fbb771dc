// Writes an event's line in plain JavaScript, as releases up to 0.4.0 did. The engine must write the same bytes.
import { isUtf8 } from 'node:buffer'
import type { Bytes, RecordedEvent } from '../../index.js'
import { METADATA_KIND, PAYLOAD_KIND } from '../../src/core/addon/layouts.js'
import { isTooDeep } from '../../src/core/codec/json-scanner.js'
import { type StoredFields, storedFields } from '../../src/core/read/event.js'
import { base64Of, textOf } from '../../src/transfer/format.js'
import { inOneLine } from '../../src/transfer/json-text.js'
import { renamedPayload } from '../../src/transfer/served-payload.js'

/** Matches JSON that may be an object with a member `base64`, even if that name is written with escapes. */
const LOOKS_LIKE_BYTES = /^\s*\{\s*"(?:base64"|[^"]*\\)/

/** Serialises an event like its `toJSON()`, but keeps the stored text of the payload and metadata. */
export function writeStoredLine(event: RecordedEvent): string {
  return closedLine(storedFields(event), '')
}

/** Like `writeStoredLine()`, but a renamed field has all its names. The stored payload is then in the member `stored`. */
export function writeLine(event: RecordedEvent): string {
  return servedLine(storedFields(event), renamedPayload(event), '')
}

/** Like `writeLine()`, but adds the stored text as `payloadText` if the line's JSON payload has another text. */
export function writeExactLine(event: RecordedEvent): string {
  const [stored, renamed] = [storedFields(event), renamedPayload(event)]
  const { kind, payload } = stored
  const bytes = Buffer.from(payload.buffer, payload.byteOffset, payload.length)
  const hasBreaks = kind === PAYLOAD_KIND.json && (bytes.includes(0x0a) || bytes.includes(0x0d))
  const text = (hasBreaks || renamed !== undefined) && textValue(payload)
  return servedLine(stored, renamed, text ? `,"payloadText":${text}` : '')
}

function servedLine(stored: StoredFields, renamed: Bytes | undefined, members: string): string {
  if (renamed === undefined) return closedLine(stored, members)
  const original = payloadMember(stored.payload, stored.kind).slice(1)
  return closedLine({ ...stored, payload: renamed }, `,"stored":{${original}}${members}`)
}

function closedLine(stored: StoredFields, members: string): string {
  const { link, previousLink } = stored.fields
  return `${openLine(stored)}${members},"link":"${link}","previousLink":"${previousLink}"}`
}

/** Serialises an event without its chain hashes and the closing brace. */
export function openLine({ fields, kind, payload, metadataKind, metadata }: StoredFields): string {
  const { link: _, previousLink: __, ...first } = fields
  let line = JSON.stringify(first).slice(0, -1)
  if (kind !== PAYLOAD_KIND.none) line += payloadMember(payload, kind)
  if (metadataKind !== METADATA_KIND.none) line += metadataMember(metadata, metadataKind)
  return line
}

function payloadMember(payload: Bytes, kind: number): string {
  if (kind === PAYLOAD_KIND.bytes) return `,"payload":${bytesValue(payload)}`
  const text = kind === PAYLOAD_KIND.json ? jsonLine(payload) : textValue(payload)
  // The bytes are not valid for the content type.
  if (text === undefined) return `,"payload":${bytesValue(payload)},"payloadIs":"bytes"`
  return `,"payload":${text}`
}

function metadataMember(metadata: Bytes, kind: number): string {
  if (kind === METADATA_KIND.bytes) return `,"metadata":${bytesValue(metadata)}`
  const text = textOf(metadata)
  const mark = LOOKS_LIKE_BYTES.test(text) ? ',"metadataIs":"json"' : ''
  return `,"metadata":${inOneLine(text)}${mark}`
}

function bytesValue(bytes: Bytes): string {
  return `{"base64":"${base64Of(bytes)}"}`
}

function textValue(bytes: Bytes): string | undefined {
  return isUtf8(bytes) ? JSON.stringify(textOf(bytes)) : undefined
}

function jsonLine(bytes: Bytes): string | undefined {
  if (!isUtf8(bytes) || isTooDeep(bytes)) return undefined
  try {
    JSON.parse(textOf(bytes))
    return inOneLine(textOf(bytes))
  } catch {
    return undefined
  }
}
