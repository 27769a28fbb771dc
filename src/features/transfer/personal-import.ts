// Prepares imported events whose facts are declared as personal. The append encrypts them, as it does any others.

import { isRecord } from '../../base/describe.js'
import { parseJson } from '../../base/platform.js'
import { NOTHING_PERSONAL } from '../../log/append/encrypted-event.js'
import { isEnvelopeType } from '../../log/codec/envelope.js'
import { isRawJson } from '../../log/codec/json.js'
import { uuidFrom } from '../../log/codec/uuid.js'
import type { PersonalData } from '../../log/read/personal.js'
import type { ImportedEvent } from './format.js'

export async function asPersonal(
  incoming: ImportedEvent,
  personal: PersonalData,
): Promise<ImportedEvent> {
  const { event, isRedacted, isIdDerived } = incoming
  if (isEnvelopeType(event.contentType)) return incoming
  const clear = personal.facts.get(event.fact)?.except ?? []
  // Nothing is left to encrypt, and encrypting might fail, because the subject may be redacted too, or erased.
  if (isRedacted && hasOnly(event.payload, clear))
    return { ...incoming, event: { ...event, encrypt: NOTHING_PERSONAL as never } }
  if (!isIdDerived) return incoming
  // Anyone could test a guessed payload against a plain hash, so the id is keyed. The plain hash remains the second id,
  // which recognises events that were imported before the declaration.
  await personal.index.loadKey()
  const id = uuidFrom(personal.index.hash(['', event.id]))
  return { ...incoming, event: { ...event, id }, secondId: () => event.id }
}

function hasOnly(payload: unknown, fields: readonly string[]): boolean {
  const value = isRawJson(payload) ? parseJson(payload.rawJSON) : payload
  if (value === undefined) return true
  return isRecord(value) && Object.keys(value).every((name) => fields.includes(name))
}
