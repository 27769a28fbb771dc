// Checks a payload that is appended with the content type of an envelope, for example by an import. Such a payload is
// stored unchanged, so it must really be encrypted: erasing a subject would not affect plaintext.

import { isRecord } from '../../base/describe.js'
import { invalidArgument } from '../../base/errors.js'
import { isUint8 } from '../../base/validate/bytes.js'
import { ENVELOPE_MEMBER, ENVELOPE_TYPE, splitJson, subjectOf } from '../codec/envelope.js'
import { isRawJson } from '../codec/json.js'
import type { DeclaredFact } from '../read/personal.js'
import type { PayloadSchemas } from './payload-schemas.js'

const bufferOf = (bytes: Uint8Array): Buffer =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)

function partsOf(payload: unknown, contentType: unknown): ReturnType<typeof splitJson> {
  if (contentType === ENVELOPE_TYPE)
    return isUint8(payload) ? { clear: {}, envelope: bufferOf(payload) } : undefined
  if (isUint8(payload)) return splitJson(bufferOf(payload).toString())
  if (isRawJson(payload)) return splitJson(payload.rawJSON)
  if (!isRecord(payload)) return undefined
  const { [ENVELOPE_MEMBER]: text, ...clear } = payload as Record<string, unknown>
  return typeof text === 'string' ? { clear, envelope: Buffer.from(text, 'base64') } : undefined
}

export interface RawEnvelope {
  readonly fact: string
  readonly contentType?: unknown
  readonly payload?: unknown
  readonly tags?: unknown
}

/** `event` is the event's name in error messages. */
export function checkEnvelope(
  { fact, contentType, payload, tags }: RawEnvelope,
  declared: DeclaredFact | undefined,
  schemas: PayloadSchemas | undefined,
  event: string,
): void {
  // Programs written for earlier releases may append arbitrary bytes with this type, so that is an error only for
  // declared facts.
  if (declared === undefined && contentType === ENVELOPE_TYPE && isUint8(payload)) return
  const { clear = {}, envelope } = partsOf(payload, contentType) ?? {}
  if (envelope === undefined || subjectOf(envelope, 0, envelope.length) === undefined) {
    throw invalidArgument(
      `${event}.payload`,
      `is not an envelope, but has the content type '${contentType}'. To copy an encrypted event, pass event.bytes() as the payload. To append plaintext, leave the content type out`,
    )
  }
  const exposed = declared && Object.keys(clear).find((name) => !declared.except.includes(name))
  if (exposed !== undefined) {
    const problem = `has the field '${exposed}' in the clear, but the declaration of its fact does not list that in except`
    throw invalidArgument(`${event}.payload`, problem)
  }
  schemas?.refuseWithoutEntries(fact, tags, event)
}
