// Converts a server's JSON to events, receipts and filters.
import type {
  Bytes,
  Checkpoint,
  EventJson,
  EventView,
  Filter,
  RecordedEvent,
} from '../types/index.js'
import { errorOf, keyMissing } from './errors.js'

const JSON_TYPE = /^\s*(application\/json|[^;]*\+json)\s*(;|$)/i
const ENVELOPE_TYPE = /^application\/vnd\.tetralog\.encrypted(\+json)?$/

interface Line extends EventJson {
  readonly payloadIs?: 'bytes'
  /** The stored text, if `payload` lacks its line breaks, or has renamed fields. */
  readonly payloadText?: string
}

const fromHex = (hex: string): Bytes =>
  Uint8Array.from(hex.match(/../g) ?? [], (byte) => Number.parseInt(byte, 16))

function fromBase64(base64: string): Bytes {
  const text = atob(base64)
  const bytes = new Uint8Array(text.length)
  for (let at = 0; at < text.length; at++) bytes[at] = text.charCodeAt(at)
  return bytes
}

/**
 * Reads the subject of an encrypted envelope, which begins with its version, the subject's length and the subject. It
 * must tolerate invalid base64, because a caller can append anything with that content type.
 */
function subjectOf(envelope: unknown): string {
  const header = fromBase64(/^([A-Za-z\d+/]{4}){0,86}/.exec(`${envelope}`)?.[0] ?? '')
  return new TextDecoder().decode(header.subarray(2, 2 + (header[1] ?? 0)))
}

/**
 * Finds the JSON value that follows a member's name, and returns its range in `line`. Another member must follow it.
 * Unlike a parsed value, the text keeps all the digits of its numbers.
 */
export function memberAfter(line: string, name: string, from = 0): [start: number, end: number] {
  const start = line.indexOf(name, from) + name.length
  let at = start
  let depth = 0
  let isInString = false
  for (; at < line.length && (isInString || depth > 0 || line[at] !== ','); at++) {
    const character = line[at] as string
    if (character === '\\') at++
    else if (character === '"') isInString = !isInString
    else if (!isInString)
      depth += Number('[{'.includes(character)) - Number(']}'.includes(character))
  }
  return [start, at]
}

const isBytes = ({ payload, payloadIs, contentType }: Line): boolean =>
  payloadIs === 'bytes' || (typeof payload === 'object' && !JSON_TYPE.test(contentType))

function undecodable({ position, contentType }: ClientEvent, problem: string): Error {
  const detail = `The payload of the event at position ${position} (${contentType}) ${problem}. event.bytes() returns it as it is stored.`
  return errorOf({ code: 'ERR_PAYLOAD_DECODE', detail, position, contentType })
}

/** Takes the place of private fields, which methods cannot reach through a proxy such as Vue's. */
const SOURCE = Symbol()

/**
 * An event that was read over HTTP. Its fields are its own properties, so that it can be logged, spread and
 * cloned.
 */
class ClientEvent implements EventView<string, unknown, unknown> {
  declare readonly position: number
  declare readonly version: number
  declare readonly entity: string
  declare readonly fact: string
  declare readonly scope: string
  declare readonly id: string
  declare readonly tags: readonly string[]
  declare readonly contentType: string
  declare readonly recordedAt: Date
  declare readonly recordedAtUs: number
  declare readonly occurredAt: Date | undefined
  declare readonly payload: unknown
  declare readonly metadata: unknown
  declare readonly redacted: boolean
  declare readonly subject: string | undefined
  declare readonly erased: boolean
  declare readonly [SOURCE]: { readonly text: string; readonly line: Line }

  constructor(text: string, decrypt: boolean) {
    const line: Line = JSON.parse(text)
    Object.defineProperty(this, SOURCE, {
      value: Object.freeze({ text, line }),
      configurable: true,
    })
    const { position, version, entity, fact, scope, id, tags, contentType, occurredAt } = line
    const recordedAt = new Date(`${line.recordedAt.slice(0, 23)}Z`)
    const metadata = Object(line.metadata)
    const hasBytes = line.metadataIs === undefined && Object.keys(metadata).join() === 'base64'
    let payload = isBytes(line) ? this.bytes() : line.payload
    let subject: string | undefined
    if (ENVELOPE_TYPE.test(contentType) && payload !== undefined) {
      const { $encrypted, ...clear } = isBytes(line)
        ? { $encrypted: Object(line.payload).base64 }
        : Object(payload)
      subject = $encrypted === undefined ? undefined : subjectOf($encrypted)
      payload = isBytes(line) ? undefined : clear
    }
    Object.assign(this, {
      ...{ position, version, entity, fact, scope, id, tags, contentType, recordedAt },
      recordedAtUs: +recordedAt * 1000 + Number(line.recordedAt.slice(23, 26)),
      occurredAt: occurredAt && new Date(`${occurredAt.slice(0, 23)}Z`),
      metadata: hasBytes ? fromBase64(metadata.base64) : line.metadata,
      ...{ redacted: line.redacted === true, subject, erased: subject !== undefined && !decrypt },
    })
    Object.defineProperties(this, LAZY_FIELDS)
    const refusal =
      subject !== undefined && decrypt
        ? () => keyMissing(`The encrypted payload at position ${position}`, subject)
        : line.payloadIs && (() => undecodable(this, 'does not fit its content type'))
    if (refusal === undefined) Object.assign(this, { payload })
    else
      Object.defineProperty(this, 'payload', {
        enumerable: true,
        get() {
          throw refusal()
        },
      })
  }

  get clock(): Bytes {
    return fromHex(this[SOURCE].line.clock)
  }

  get link(): Bytes {
    return fromHex(this[SOURCE].line.link)
  }

  get previousLink(): Bytes {
    return fromHex(this[SOURCE].line.previousLink)
  }

  get checkpoint(): Checkpoint {
    return `${String(this.position).padStart(16, '0')}:${this[SOURCE].line.link.slice(0, 16)}`
  }

  bytes(): Bytes {
    return isBytes(this[SOURCE].line)
      ? fromBase64(Object(this[SOURCE].line.payload).base64)
      : (new TextEncoder().encode(this.text()) as Bytes)
  }

  text(): string {
    const { payload, payloadText, contentType } = this[SOURCE].line
    if (payloadText !== undefined) return payloadText
    if (payload === undefined) return ''
    if (!isBytes(this[SOURCE].line))
      return JSON_TYPE.test(contentType)
        ? this[SOURCE].text.slice(...memberAfter(this[SOURCE].text, ',"payload":'))
        : (payload as string)
    try {
      return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(this.bytes())
    } catch {
      throw undecodable(this, 'is not valid UTF-8')
    }
  }

  json<T>(): T {
    const text = this.text()
    try {
      return JSON.parse(text)
    } catch {
      throw undecodable(this, 'is not valid JSON')
    }
  }

  detach(): this {
    return this
  }

  toJSON(): EventJson {
    const { payloadIs: _, payloadText: __, ...fields }: Line = JSON.parse(this[SOURCE].text)
    return fields
  }
}

const LAZY_FIELDS: PropertyDescriptorMap = Object.fromEntries(
  ['clock', 'link', 'previousLink', 'checkpoint'].map((name) => [
    name,
    { ...Object.getOwnPropertyDescriptor(ClientEvent.prototype, name), enumerable: true },
  ]),
)

/**
 * Parses one event. Reading the payload of an encrypted event throws, but with `decrypt` false the event appears
 * erased.
 */
export const eventOf = (line: string, decrypt = true): RecordedEvent =>
  new ClientEvent(line, decrypt)

/** Converts filters from their JSON form, in which clocks are hexadecimal. */
export const filtersFrom = (filters: readonly Filter[]): Filter[] =>
  filters.map((filter) => {
    const bounds = Object.entries(filter.clock ?? {}).map(([key, hex]) => [key, fromHex(hex)])
    return filter.clock ? { ...filter, clock: Object.fromEntries(bounds) } : filter
  })
