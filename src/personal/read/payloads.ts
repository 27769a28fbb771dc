// Reads the payloads of encrypted events.

import { PAYLOAD_KIND, ROW } from '../../core/addon/layouts.js'
import { ENVELOPE_TYPE, encryptionMissing } from '../../core/codec/envelope-type.js'
import { eachMember } from '../../core/codec/json-members.js'
import {
  decodeJson,
  decodeText,
  JSON_TYPE,
  kindOf,
  type PayloadOrigin,
} from '../../core/codec/payload.js'
import { isRecord } from '../../core/errors/describe.js'
import { payloadDecode } from '../../core/errors/errors.js'
import type { EnvelopeReader, EventBatch } from '../../core/read/batch.js'
import { attachedKey, rowOfEvent } from '../../core/read/event.js'
import type { RecordedEvent } from '../../types/index.js'
import {
  type BufferSlice,
  DataKey,
  ENVELOPE_MEMBER,
  type EventNames,
  splitJson,
  subjectOf,
  subjectOfJson,
} from '../codec/envelope.js'
import { noteUse } from './key-use.js'
import { undecryptable } from './undecryptable.js'

/** Stands in for every key in a read that does not decrypt, so that its events appear erased. */
export const WITHHELD: DataKey = new DataKey('')
WITHHELD.erase()

interface LocatedEnvelope extends BufferSlice {
  /** The clear members, if the payload is JSON. */
  readonly clear: object | undefined
  /** Whether a redaction removed the envelope, and left only the clear members. */
  readonly isRemoved: boolean
}

const keyAt = (batch: EventBatch, row: number) => batch.keyOf(row) as DataKey | undefined

/** Returns the data key that an encrypted event was read with. */
export const keyOfEvent = (event: RecordedEvent) => attachedKey(event) as DataKey | undefined

const NO_BYTES = Buffer.alloc(0)

function payloadSpan({ view, buffer }: EventBatch, row: number): BufferSlice {
  const from = view.getUint32(row + ROW.payloadOffset, true)
  return { bytes: buffer, from, to: from + view.getUint32(row + ROW.payloadLength, true) }
}

/** Locates the envelope in a payload that has an envelope's content type. The bytes may be malformed. */
function envelopeAt(batch: EventBatch, row: number): LocatedEnvelope {
  const { bytes: buffer, from, to } = payloadSpan(batch, row)
  if (batch.kind(row) === PAYLOAD_KIND.bytes) {
    return { bytes: buffer, from, to, clear: undefined, isRemoved: false }
  }
  const { clear, envelope } = splitJson(buffer.toString('utf8', from, to)) ?? {}
  const bytes = envelope ?? NO_BYTES
  const isRemoved = envelope === undefined && clear !== undefined && batch.isRedacted(row)
  return { bytes, from: 0, to: bytes.length, clear, isRemoved }
}

function subjectAt(batch: EventBatch, row: number): string | undefined {
  const { bytes, from, to } = payloadSpan(batch, row)
  return batch.kind(row) === PAYLOAD_KIND.bytes
    ? subjectOf(bytes, from, to)
    : subjectOfJson(bytes.toString('utf8', from, to))
}

function decryptedPayload(
  batch: EventBatch,
  row: number,
  event: EventNames & PayloadOrigin,
): unknown {
  const { bytes, from, to, clear, isRemoved } = envelopeAt(batch, row)
  const key = keyAt(batch, row)
  if (isRemoved || key?.isErased) return clear
  if (key === undefined || bytes === NO_BYTES) {
    const subject = subjectOf(bytes, from, to)
    if (subject === undefined) throw undecodable(event, 'is not an envelope')
    throw encryptionMissing(`The encrypted payload at position ${event.position}`, subject)
  }
  if (key.isForeign && !key.isUsable) throw undecryptable(key.error(), event.position)
  const plaintext = key.decrypt(bytes, from, to, event)
  if (plaintext === undefined) {
    const causes = 'it was changed, moved to another entity or fact, or made with another vault'
    throw undecodable(event, `cannot be decrypted: ${causes}`)
  }
  noteUse(key)
  const payload = payloadOf(plaintext, event)
  if (clear === undefined) return payload
  // Object.assign() is faster than a spread, but would treat a member named __proto__ as the prototype.
  const mayAssign = isRecord(payload) && !Object.hasOwn(payload, '__proto__')
  return mayAssign ? Object.assign(clear, payload) : { ...clear, ...(payload as object) }
}

/** Returns the names of the fields in an envelope that is not stored yet. One that cannot be decrypted has none. */
export function fieldsInEnvelope(envelope: Buffer, event: EventNames, key: DataKey): string[] {
  try {
    const plaintext = key.decrypt(envelope, 0, envelope.length, event)
    const payload = plaintext && payloadOf(plaintext, { position: -1, contentType: ENVELOPE_TYPE })
    return isRecord(payload) ? Object.keys(payload) : []
  } catch {
    return []
  }
}

/** Whether a key decrypts the envelope of an event. */
export function decryptsWith(event: RecordedEvent, key: DataKey): boolean {
  const [batch, row] = rowOfEvent(event)
  const { bytes, from, to } = envelopeAt(batch, row)
  return key.decrypt(bytes, from, to, event) !== undefined
}

/**
 * Returns the bytes of an encrypted payload as it was appended, so that numbers keep all their digits. For an erased
 * event it returns only the clear fields. Throws like `decryptedPayload`.
 */
function decryptedContent(
  batch: EventBatch,
  row: number,
  event: EventNames & PayloadOrigin,
): { readonly contentType: string; readonly payload: Buffer } {
  decryptedPayload(batch, row, event)
  const { bytes, from, to, clear } = envelopeAt(batch, row)
  const key = keyAt(batch, row)
  const decrypted = key?.isUsable ? key.decrypt(bytes, from, to, event) : undefined
  const plaintext = decrypted?.bytes.subarray(decrypted.from, decrypted.to) ?? Buffer.of(0)
  const typeEnd = plaintext.indexOf(0)
  const contentType = plaintext.toString('utf8', 0, typeEnd)
  const secret = plaintext.subarray(typeEnd + 1)
  if (clear === undefined) return { contentType, payload: Buffer.from(secret) }
  const members: string[] = []
  const stored = payloadSpan(batch, row)
  for (const json of [stored.bytes.toString('utf8', stored.from, stored.to), secret.toString()]) {
    eachMember(
      json,
      () => undecodable(event, 'is nested too deeply'),
      (name, at, _, end) => {
        if (name !== ENVELOPE_MEMBER) members.push(json.slice(at, end))
      },
    )
  }
  return { contentType: contentType || JSON_TYPE, payload: Buffer.from(`{${members.join()}}`) }
}

/** Caches the last content type, with its terminating zero, because neighbouring events often share it. */
let lastType = { bytes: Uint8Array.of(0), kind: PAYLOAD_KIND.none as number }

function typeOf({ bytes, from, to }: BufferSlice, event: PayloadOrigin): typeof lastType {
  const known = lastType.bytes
  let same = 0
  while (same < known.length && from + same < to && bytes[from + same] === known[same]) same++
  if (same === known.length) return lastType
  const end = from + bytes.subarray(from, to).indexOf(0)
  if (end < from) throw undecodable(event, 'has no content type in its envelope')
  const kind = kindOf(bytes.toString('utf8', from, end))
  lastType = { bytes: new Uint8Array(bytes.subarray(from, end + 1)), kind }
  return lastType
}

function payloadOf(plaintext: BufferSlice, event: PayloadOrigin): unknown {
  const { bytes, from, to } = plaintext
  const { kind, bytes: type } = typeOf(plaintext, event)
  const start = from + type.length
  if (kind === PAYLOAD_KIND.none) return undefined
  // The bytes are copied, because cloning or posting a view would include its whole buffer, which also holds the key.
  if (kind === PAYLOAD_KIND.bytes) return new Uint8Array(bytes.subarray(start, to))
  try {
    return (kind === PAYLOAD_KIND.json ? decodeJson : decodeText)(bytes, start, to, event)
  } catch {
    // The parser's error would quote the plaintext.
    throw undecodable(event, 'is not what the content type in its envelope says')
  }
}

const undecodable = ({ position, contentType }: PayloadOrigin, problem: string): Error =>
  undecryptable(payloadDecode(position, contentType, problem), position)

export const ENVELOPES: EnvelopeReader = {
  subjectAt,
  payloadAt: decryptedPayload,
  contentAt: decryptedContent,
  // The payload may have been decrypted during another attempt of a handler, so the use of its key is recorded again. If
  // the key is erased, the payload may have been decrypted before that, so its subject counts as unknown.
  noteReadAgain(key) {
    if (key !== WITHHELD) noteUse(key.isErased ? 'anybody' : (key as DataKey))
  },
}
