// Prepares imported events whose facts are declared as personal. The append encrypts them, as it does any others.

import { isEnvelopeType } from '../core/codec/envelope-type.js'
import { uuidFrom } from '../core/codec/uuid.js'
import { NOTHING_PERSONAL } from '../personal/append/encrypted-event.js'
import { hasNothingPersonal } from '../personal/append/raw-envelopes.js'
import type { DeclaredFact } from '../personal/read/declarations.js'
import type { PersonalData } from '../personal/read/personal-data.js'
import type { ImportedEvent } from './format.js'

export async function asPersonal(
  incoming: ImportedEvent,
  personal: PersonalData,
  hasKeys: boolean,
): Promise<ImportedEvent> {
  const { event, isRedacted, isIdDerived } = incoming
  if (isEnvelopeType(event.contentType)) return incoming
  const declared = personal.facts.get(event.fact) as DeclaredFact
  // Nothing is left to encrypt, and encrypting might fail, because the subject may be redacted too, or erased.
  if (isRedacted && hasNothingPersonal(event.payload, [declared]))
    return { ...incoming, event: { ...event, encrypt: NOTHING_PERSONAL as never } }
  if (!isIdDerived || !hasKeys) return incoming
  // Anyone could test a guessed payload against a plain hash, so the id is keyed. The plain hash remains the second id,
  // which recognises events that were imported before the declaration.
  await personal.index.loadKey()
  const id = uuidFrom(personal.index.hash(['', event.id]))
  return { ...incoming, event: { ...event, id }, secondId: () => event.id }
}
