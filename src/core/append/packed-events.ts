// Reads the events of an append that another process has packed.
import { EVENT, PAYLOAD_KIND } from '../addon/layouts.js'
import { BYTES_TYPE, JSON_TYPE, TEXT_TYPE } from '../codec/payload.js'
import { BEFORE_TAGS } from './reserved.js'

const USUAL_TYPES: Readonly<Record<number, string>> = {
  [PAYLOAD_KIND.json]: JSON_TYPE,
  [PAYLOAD_KIND.text]: TEXT_TYPE,
  [PAYLOAD_KIND.bytes]: BYTES_TYPE,
}

export interface UnpackedEvent {
  readonly entity: string
  readonly fact: string
  readonly contentType: string | undefined
  readonly payload: Buffer | undefined
}

/** Splits a packed append into its events. `bounds` is the result of `eventBounds()`. */
export const eventsOf = (append: Buffer, bounds: Uint32Array): Buffer[] =>
  Array.from(bounds.subarray(1), (end, nth) => append.subarray(bounds[nth], end))

export const payloadAt = (event: Buffer): number =>
  event.length - event.readUInt32LE(EVENT.payloadLength)

export function unpack(event: Buffer): UnpackedEvent {
  let at: number = EVENT.bytes
  const text = (field: number): string => {
    const start = at
    at += event.readUInt32LE(field)
    return event.toString('utf8', start, at)
  }
  const [entity, fact] = [text(EVENT.entityLength), text(EVENT.factLength)]
  at += event.readUInt32LE(EVENT.scopeLength) + event.readUInt32LE(EVENT.clockLength)
  const contentType = text(EVENT.contentTypeLength) || USUAL_TYPES[event.readUInt8(EVENT.usualType)]
  const bytes = event.subarray(payloadAt(event))
  const hasPayload = contentType !== undefined || bytes.length > 0
  return { entity, fact, contentType, payload: hasPayload ? bytes : undefined }
}

export function tagsOf(event: Buffer): string[] {
  let at = BEFORE_TAGS.reduce(
    (sum, field) => sum + event.readUInt32LE(field),
    EVENT.bytes as number,
  )
  return Array.from({ length: event.readUInt32LE(EVENT.tagCount) }, () => {
    const start = at + 4
    at = start + event.readUInt32LE(at)
    return event.toString('utf8', start, at)
  })
}
