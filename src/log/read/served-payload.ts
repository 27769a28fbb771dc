// Prepares a payload for a reader over HTTP or gRPC, or of the command line. Like a program without `formerly`, it gets a
// renamed field under all its names, so it sees what its filters have matched. Exports keep the stored bytes.

import { isUtf8 } from 'node:buffer'
import type { Bytes, RecordedEvent } from '../../types/index.js'
import { parseExact } from '../codec/exact-numbers.js'
import { jsonEncoder } from '../codec/json.js'
import { renamedFieldsOf, type StoredFields, storedBytes, storedFields } from './event.js'
import { underAllNames } from './renames.js'

const encode = jsonEncoder()

/** Returns an event's JSON with all names of its renamed fields, or undefined if the stored JSON lacks none. */
export function renamedPayload(event: RecordedEvent): Bytes | undefined {
  const fields = renamedFieldsOf(event)
  if (fields === undefined) return undefined
  const { buffer, byteOffset, length } = storedBytes(event).payload
  const bytes = Buffer.from(buffer, byteOffset, length)
  try {
    const stored = isUtf8(bytes) ? parseExact(bytes.toString()) : undefined
    const payload = underAllNames(stored, fields)
    return payload === stored
      ? undefined
      : (Buffer.from(encode(payload, 'payload').toString()) as Bytes)
  } catch {
    // No filter matches invalid JSON either.
    return undefined
  }
}

/** Like `storedFields()`, but with the payload that such a reader gets. */
export function servedFields(event: RecordedEvent): StoredFields {
  const [stored, payload] = [storedFields(event), renamedPayload(event)]
  return payload === undefined ? stored : { ...stored, payload }
}
