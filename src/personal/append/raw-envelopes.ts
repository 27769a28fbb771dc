// Checks the payloads that a store does not encrypt itself: envelopes that are appended as they are, for example by an
// import, and personal data from a caller without keys. Plaintext is refused, because it would survive an erasure.

import { ENVELOPE_TYPE, isEnvelopeType } from '../../core/codec/envelope-type.js'
import { isRawJson } from '../../core/codec/json.js'
import { isRecord } from '../../core/errors/describe.js'
import { invalidArgument } from '../../core/errors/errors.js'
import { parseJson } from '../../core/loop/platform.js'
import { isUint8 } from '../../core/validate/bytes.js'
import { ENVELOPE_MEMBER, splitJson, subjectOf } from '../codec/envelope.js'
import { MARKER_PREFIX } from '../codec/index-tags.js'
import { clearNames, type DeclaredFact, namesOf } from '../read/declarations.js'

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

export interface RawEvent {
  readonly fact: string
  readonly contentType?: unknown
  readonly payload?: unknown
  readonly tags?: unknown
}

/**
 * Returns the envelope, and the names of the clear fields. `declared` has the accepted versions of the fact's declaration,
 * and `event` is the event's name in error messages.
 */
export function checkEnvelope(
  { contentType, payload }: RawEvent,
  declared: readonly DeclaredFact[] | undefined,
  event: string,
): { readonly clear: string[]; readonly envelope: Buffer } {
  // A program may append arbitrary bytes with this type, so that is an error only for
  // declared facts.
  if (declared === undefined && contentType === ENVELOPE_TYPE && isUint8(payload))
    return { clear: [], envelope: bufferOf(payload) }
  const { clear = {}, envelope } = partsOf(payload, contentType) ?? {}
  if (envelope === undefined || subjectOf(envelope, 0, envelope.length) === undefined) {
    throw invalidArgument(
      `${event}.payload`,
      `is not an envelope, but has the content type '${contentType}'. To copy an encrypted event, pass event.bytes() as the payload. To append plaintext, leave the content type out`,
    )
  }
  const names = Object.keys(clear)
  const exposed = declared && names.find((name) => !isClearIn(declared, name))
  if (exposed !== undefined) {
    const problem = `has the field '${exposed}' in the clear, but the declaration of its fact does not list that in except`
    throw invalidArgument(`${event}.payload`, problem)
  }
  return { clear: names, envelope }
}

const isClearIn = (declared: readonly DeclaredFact[], name: string): boolean =>
  declared.some((one) => clearNames(one).includes(name))

const ADVICE =
  'append or import them in a program that has the option encryption, with the keys and the declaration'

/** Throws if an envelope lacks its blind index entries. Such an event would make every search of its fact fail. */
export function refuseWithoutEntries(
  { fact, tags }: RawEvent,
  declared: readonly DeclaredFact[],
  event: string,
): void {
  const isMarked = (name: string) =>
    Array.isArray(tags) && tags.some((tag) => String(tag).startsWith(`${MARKER_PREFIX}${name}:`))
  const missing = declared.map((one) =>
    one.searchable.find((field) => !namesOf(one, field).some(isMarked)),
  )
  if (missing.includes(undefined)) return
  const problem = `lack the entries for '${missing.at(-1)}', which is searchable in '${fact}' events: ${ADVICE}`
  throw invalidArgument(`${event}.tags`, problem)
}

export const plaintextRefused = (fact: string, event: string): Error =>
  invalidArgument(
    `${event}.payload`,
    `is not encrypted, but '${fact}' events hold personal data: ${ADVICE}`,
  )

/** Whether a payload is missing or has only clear fields, as after a redaction. */
export function hasNothingPersonal(payload: unknown, declared: readonly DeclaredFact[]): boolean {
  if (payload === undefined || (isUint8(payload) && payload.length === 0)) return true
  try {
    const json = isUint8(payload)
      ? bufferOf(payload).toString()
      : isRawJson(payload) && payload.rawJSON
    const value = json === false ? payload : parseJson(json)
    return isRecord(value) && Object.keys(value).every((name) => isClearIn(declared, name))
  } catch {
    // The payload is not JSON.
    return false
  }
}

/** Checks an event of a declared fact that another process has packed. */
export function checkPersonal(
  raw: RawEvent,
  declared: readonly DeclaredFact[],
  event: string,
): void {
  if (isEnvelopeType(raw.contentType)) {
    checkEnvelope(raw, declared, event)
    refuseWithoutEntries(raw, declared, event)
  } else if (!hasNothingPersonal(raw.payload, declared)) throw plaintextRefused(raw.fact, event)
}
