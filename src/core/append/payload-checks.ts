// A store's schemas as its appends and reads see them, and the forms in which a payload reaches them. schemas/payloads/
// implements the checks.

import { isUtf8 } from 'node:buffer'
import { PAYLOAD_KIND } from '../addon/layouts.js'
import { isRawJson } from '../codec/json.js'
import { kindOf } from '../codec/payload.js'
import { invalidArgument } from '../errors/errors.js'
import { parseJson } from '../loop/platform.js'
import type { Conversion } from '../read/conversion.js'
import { isBytes } from '../validate/bytes.js'

export interface PayloadChecks {
  /** Validates a payload, and returns the value to store. `event` is the event's name in error messages. */
  check(
    entity: string,
    fact: string,
    given: unknown,
    contentType: unknown,
    event: string,
    isEncrypted: boolean,
  ): unknown
  /** Returns the payload to store, or undefined if the event is refused. With `remote`, it returns a promise. */
  outputOrNone(event: UncheckedEvent): unknown
  /** Set if the schemas are in another thread. Appends must then go through `validated()` first. */
  readonly remote: object | undefined
  validated(events: unknown): Promise<unknown>
  /** The renames of a server's or command's module. A program has its own conversion. */
  readonly conversion: Conversion | undefined
}

/** A payload that the program's thread has validated for its server. */
export class ValidatedPayload {
  readonly payload: unknown
  readonly given: unknown

  constructor(payload: unknown, given: unknown) {
    this.payload = payload
    this.given = given
  }
}

/** The payload of an exported event. It is already the output of a schema, so it is validated but stored unchanged. */
export class ExportedPayload {
  readonly payload: unknown
  /** Set for what is left of a redacted payload. It would match no schema, so it is not validated. */
  readonly isOpaque: boolean
  /** Applies `formerly` and `upcast`. A payload that fails as it is must pass once it is converted. */
  readonly convert: ((payload: unknown) => unknown) | undefined
  /** Whether such a payload is then stored as converted. */
  readonly storesConverted: boolean

  constructor(
    payload: unknown,
    isOpaque: boolean,
    convert: ExportedPayload['convert'],
    storesConverted: boolean,
  ) {
    this.payload = payload
    this.isOpaque = isOpaque
    this.convert = convert
    this.storesConverted = storesConverted
  }
}

export interface UncheckedEvent {
  readonly entity: string
  readonly fact: string
  readonly contentType?: string | undefined
  readonly payload?: unknown
}

export const unwrapped = (given: unknown): unknown =>
  given instanceof ExportedPayload ? given.payload : given

/** Returns the value that a schema receives for a payload, or undefined if that is malformed. */
export function schemaInputOf(given: unknown, contentType: unknown): unknown {
  try {
    const original = given instanceof ValidatedPayload ? given.given : given
    return decodePayload(unwrapped(original), contentType, '')
  } catch {
    return undefined
  }
}

export const utf8Text = (bytes: Uint8Array): string =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('utf8')

/** Returns a payload as readers will see it. JSON and text that were passed as bytes are decoded. */
export function decodePayload(payload: unknown, contentType: unknown, argument: string): unknown {
  if (isRawJson(payload)) return parseJson(payload.rawJSON)
  const kind = typeof contentType === 'string' ? kindOf(contentType) : undefined
  if ((kind !== PAYLOAD_KIND.json && kind !== PAYLOAD_KIND.text) || !isBytes(payload, argument))
    return payload
  const text = utf8Text(payload)
  try {
    if (isUtf8(payload)) return kind === PAYLOAD_KIND.json ? parseJson(text) : text
  } catch {
    // Invalid JSON is reported below.
  }
  throw invalidArgument(argument, `is not what its content type says, '${contentType}'`)
}
