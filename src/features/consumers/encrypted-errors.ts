// The message of a failure may quote the event's payload, and it is saved, backed up and replicated. So for an encrypted event it is
// encrypted with the same data key, and an erasure reaches every copy of it.

import { within } from '../../base/loop/time.js'
import { opened, sealed } from '../../log/codec/cipher.js'
import type { DataKeys } from '../../log/codec/envelope.js'
import { keyOfEvent } from '../../log/read/event.js'
import type { RecordedEvent } from '../../types/index.js'

/** All that is shown of such a message where the data key is missing. */
const ENCRYPTED = 'The message is encrypted, because it may quote personal data.'
const ERASED = 'The message was erased with the personal data of its event.'
export const WITHHELD =
  'The message was not saved, because it may quote the personal data of several people. Settle their events one by one to keep it.'
const ASSOCIATED = 'error message'
/** Bytes of the message and the subject together, so that the saved text stays within the limit for messages. */
const MAX_BYTES = 660
/** The status of a consumer must not wait long for a vault that is down. */
const VAULT_MS = 2000

/** Whether the payload of an event was decrypted, or could have been. */
export const hasPlaintext = (event: RecordedEvent): boolean => keyOfEvent(event) !== undefined

/** Returns the text to save for the message of a failure. */
export function savedMessage(event: RecordedEvent, message: string): string {
  const key = keyOfEvent(event)
  if (key?.isErased) return ERASED
  if (!key?.isUsable) return message
  const subject = Buffer.from(key.subject)
  const text = Buffer.from(message).subarray(0, MAX_BYTES - subject.length)
  const parts = [subject, sealed(key.bytes, ASSOCIATED, text)]
  return `${ENCRYPTED} ${parts.map((bytes) => bytes.toString('base64')).join(' ')}`
}

/** Returns something with a saved message as programs see it. */
export async function withReadableError<T extends { readonly error: string | undefined }>(
  keys: DataKeys | undefined,
  saved: T,
): Promise<T> {
  if (!saved.error?.startsWith(ENCRYPTED)) return saved
  const [subject = '', bytes = ''] = saved.error.slice(ENCRYPTED.length + 1).split(' ')
  const fetching = keys?.fetch([Buffer.from(subject, 'base64').toString()]).catch(() => [])
  const [key] = (await within(VAULT_MS, fetching, undefined)) ?? []
  if (key?.isErased) return { ...saved, error: ERASED }
  const text = key?.isUsable
    ? opened(key.bytes, ASSOCIATED, Buffer.from(bytes, 'base64'))
    : undefined
  return { ...saved, error: text?.toString() ?? ENCRYPTED }
}
