// Encrypts the error messages that consumers save.
//
// A handler's error may quote the event's payload, and saved messages are backed up and replicated. So if the event is
// encrypted, its message is encrypted with the same data key. Erasing the subject then makes every copy unreadable.

import { within } from '../../base/loop/time.js'
import { opened, sealed } from '../../log/codec/cipher.js'
import type { DataKeys } from '../../log/codec/envelope.js'
import { keyOfEvent } from '../../log/read/event.js'
import type { RecordedEvent } from '../../types/index.js'

/**
 * The prefix of an encrypted message, and the text that is shown if the data key is missing. It is stored, and
 * recognised when it is read, so it must not change.
 */
const ENCRYPTED = 'The message is encrypted, because it may quote personal data.'
const ERASED = 'The message was erased with the personal data of its event.'
export const WITHHELD =
  'The message was not saved, because it may quote the personal data of several people. Settle their events one by one to keep it.'
/** The cipher's associated data, which keeps a message from being decrypted as anything else. */
const ASSOCIATED = 'error message'
/** The limit for the message and the subject together. In base64, they then fit into a saved message. */
const MAX_BYTES = 660
/** How long to wait for the data key. Reading a consumer's status must not hang while the vault is down. */
const VAULT_MS = 2000

/** Whether the event is encrypted and was read with a data key, so that an error may quote its personal data. */
export const hasPlaintext = (event: RecordedEvent): boolean => keyOfEvent(event) !== undefined

/** Returns the form in which an error message about an event is saved: encrypted if the event is. */
export function savedMessage(event: RecordedEvent, message: string): string {
  const key = keyOfEvent(event)
  if (key?.isErased) return ERASED
  if (!key?.isUsable) return message
  const subject = Buffer.from(key.subject)
  const text = Buffer.from(message).subarray(0, MAX_BYTES - subject.length)
  const parts = [subject, sealed(key.bytes, ASSOCIATED, text)]
  return `${ENCRYPTED} ${parts.map((bytes) => bytes.toString('base64')).join(' ')}`
}

/** Returns `saved` with its `error` decrypted, or replaced by an explanation if the data key is unavailable. */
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
