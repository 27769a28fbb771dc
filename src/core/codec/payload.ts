// Maps content types to kinds of payload, and decodes stored payloads and metadata.
import { isUtf8 } from 'node:buffer'
import { PAYLOAD_KIND } from '../addon/layouts.js'
import { describe } from '../errors/describe.js'
import { invalidArgument, payloadDecode } from '../errors/errors.js'
import { parseJson } from '../loop/platform.js'
import { whyUnreadable } from './unreadable.js'

export const JSON_TYPE = 'application/json'
export const BYTES_TYPE = 'application/octet-stream'
export const TEXT_TYPE = 'text/plain'

/** The content type of bytes that were labelled as JSON, but that the store cannot read as that. */
export const DECLARED_JSON = `${BYTES_TYPE}; declared=json`

/** Returns the kind of payload that a content type denotes. Its parameters do not matter. */
export function kindOf(contentType: string): number {
  if (contentType === '') return PAYLOAD_KIND.none
  if (contentType === JSON_TYPE) return PAYLOAD_KIND.json
  if (contentType === BYTES_TYPE) return PAYLOAD_KIND.bytes
  const semicolon = contentType.indexOf(';')
  const type = (semicolon < 0 ? contentType : contentType.slice(0, semicolon)).trim().toLowerCase()
  if (type === JSON_TYPE || type.endsWith('+json')) return PAYLOAD_KIND.json
  return type.startsWith('text/') ? PAYLOAD_KIND.text : PAYLOAD_KIND.bytes
}

/** Throws if a payload does not suit its explicit content type. */
export function checkPayloadKind(
  payload: unknown,
  bytes: boolean,
  contentType: string,
  kind: number,
  event: { readonly argument: string },
  shown: (payload: unknown) => string = describe,
): void {
  if (payload === undefined) {
    if (kind === PAYLOAD_KIND.none) return
    throw invalidArgument(
      `${event.argument}.contentType`,
      `is '${contentType}', but there is no payload: leave it out`,
    )
  }
  if (kind === PAYLOAD_KIND.none) {
    throw invalidArgument(
      `${event.argument}.contentType`,
      "is '', which is allowed only without a payload",
    )
  }
  if (bytes) {
    const problem = whyUnreadable(payload as Uint8Array, contentType, kind)
    if (problem === undefined) return
    throw invalidArgument(`${event.argument}.payload`, problem)
  }
  if (kind === PAYLOAD_KIND.json) return
  if (kind === PAYLOAD_KIND.text && typeof payload === 'string') return
  const wanted = kind === PAYLOAD_KIND.text ? 'a string or a Uint8Array' : 'a Uint8Array'
  throw invalidArgument(
    `${event.argument}.payload`,
    `must be ${wanted} for the content type '${contentType}', not ${shown(payload)}`,
  )
}

/** The fields of an event that a decoding error reports. */
export interface PayloadOrigin {
  readonly position: number
  readonly contentType: string
}

export function decodeText(
  bytes: Buffer,
  start: number,
  end: number,
  origin: PayloadOrigin,
): string {
  const text = bytes.toString('utf8', start, end)
  // Bytes that are not UTF-8 become U+FFFD, so only text that has one is checked.
  if (text.includes('\ufffd') && !isUtf8(bytes.subarray(start, end))) {
    throw payloadDecode(origin.position, origin.contentType, 'is not valid UTF-8')
  }
  return text
}

export function decodeJson(
  bytes: Buffer,
  start: number,
  end: number,
  origin: PayloadOrigin,
): unknown {
  return parseStored(decodeText(bytes, start, end, origin), origin)
}

export function parseStored(text: string, origin: PayloadOrigin): unknown {
  try {
    return parseJson(text)
  } catch (error) {
    throw payloadDecode(origin.position, origin.contentType, 'is not valid JSON', error)
  }
}
