// Prepares a payload for a reader over HTTP or gRPC, or of the command line. Like a program without `formerly`, it gets a
// renamed field under all its names, so it sees what its filters have matched. Exports keep the stored bytes.

import { isUtf8 } from 'node:buffer'
import { parseFilter } from '../core/codec/exact-numbers.js'
import { tooDeep } from '../core/codec/input-error.js'
import { jsonEncoder } from '../core/codec/json.js'
import { eachMember } from '../core/codec/json-members.js'
import { parseJson, stringifyJson } from '../core/loop/platform.js'
import {
  renamedFieldsOf,
  type StoredFields,
  storedBytes,
  storedFields,
} from '../core/read/event.js'
import { underAllNames } from '../core/read/renames.js'
import type { Bytes, RecordedEvent } from '../types/index.js'

const encode = jsonEncoder()

/** Returns an event's JSON with all names of its renamed fields, or undefined if the stored JSON lacks none. */
export function renamedPayload(event: RecordedEvent): Bytes | undefined {
  const fields = renamedFieldsOf(event)
  if (fields === undefined) return undefined
  const { buffer, byteOffset, length } = storedBytes(event).payload
  const bytes = Buffer.from(buffer, byteOffset, length)
  if (!isUtf8(bytes)) return undefined
  try {
    const json = bytes.toString()
    const stored: unknown = parseJson(json)
    if (underAllNames(stored, fields) === stored) return undefined
    // Each number keeps its text, because other languages tell 1.0 from 1.
    const renamed = Array.isArray(stored)
      ? encode(underAllNames(parseFilter(json), fields), 'payload').toString()
      : withFurtherNames(json, fields)
    return Buffer.from(renamed) as Bytes
  } catch {
    // No filter matches invalid JSON either.
    return undefined
  }
}

function withFurtherNames(object: string, fields: readonly (readonly string[])[]): string {
  const values = new Map<string, string>()
  eachMember(object, tooDeep, (name, _, start, end) => values.set(name, object.slice(start, end)))
  let text = object.slice(0, object.lastIndexOf('}'))
  for (const names of fields) {
    const stored = names.find((name) => values.has(name))
    if (stored === undefined) continue
    for (const name of names)
      if (!values.has(name)) text += `,${stringifyJson(name)}:${values.get(stored)}`
  }
  return `${text}}`
}

/** Like `storedFields()`, but with the payload that such a reader gets. */
export function servedFields(event: RecordedEvent): StoredFields {
  const [stored, payload] = [storedFields(event), renamedPayload(event)]
  return payload === undefined ? stored : { ...stored, payload }
}
