// Encrypts the error messages that consumers save.
//
// A handler's error may quote anybody whose data it has read, and saved messages are backed up and replicated. So a store
// with encryption encrypts every message: with the data key of the only subject whose data the attempt used, or else with
// a key that the next erasure destroys. The event's data key goes into the latter too, so that erasing its subject
// destroys the message in any case. If the attempt used nobody's data, the message is marked as impersonal. A process that
// has the keys then decrypts it for callers without them, just as it would quote it in a warning.

import { createHmac } from 'node:crypto'
import { within } from '../core/loop/time.js'
import type { CheckedFilter } from '../core/read/checked-filter.js'
import { admitsFact } from '../core/read/patterns.js'
import type { Session } from '../core/read/session.js'
import { decryptBytes, encryptBytes } from '../personal/codec/cipher.js'
import type { DataKey, DataKeys, ErrorKey } from '../personal/codec/envelope.js'
import { personalData } from '../personal/hook.js'
import { combineUses, type HandlerAttempt } from '../personal/read/key-use.js'
import { keyOfEvent } from '../personal/read/payloads.js'
import type { RecordedEvent } from '../types/index.js'

/**
 * The prefix of an encrypted message, and the text that is shown if the data key is missing. It is stored, and
 * recognised when it is read, so it must not change.
 */
const ENCRYPTED = 'The message is encrypted, because it may quote personal data.'
export const HOW_TO_READ =
  'To read the message, call consumers.get() or consumers.parked() in a program that has the keys.'
const ERASED = 'The message was erased with the personal data that it may have quoted.'
/** What version 0.2.0 saved in place of `ERASED`. */
const FORMERLY_ERASED = 'The message was erased with the personal data of its event.'
const NO_KEY =
  'The message was not saved, because it may quote personal data, and the vault gave no key for it. That needs write access to the vault, without limits.'
export const WITHHELD =
  'The message was not saved, because it may quote the personal data of several people. Settle their events one by one to keep it.'
const KEYLESS =
  "The message was not saved, because it may quote personal data, and its sender has no keys to encrypt it. Look for it in that program's log."
/** The cipher's associated data, which keeps a message from being decrypted as anything else. */
const ASSOCIATED = 'error message'
/** The last part of an impersonal message. It is associated data too, so it cannot be added to another message. */
const IMPERSONAL = 'impersonal'
/** The limit for the message and the subject together. In base64, they then fit into a saved message. */
const MAX_BYTES = 660
/** How long to wait for keys. A consumer, and reading its status, must not hang while the vault is down. */
export const VAULT_MS = 2000

const messageKey = ({ bytes }: ErrorKey, own: DataKey | undefined): Uint8Array =>
  createHmac('sha256', bytes)
    .update(own?.bytes ?? '')
    .digest()

/** Whether a saved message is encrypted, or is an explanation in place of one. */
export const isProtected = (saved: string): boolean =>
  saved.startsWith(ENCRYPTED) ||
  [ERASED, FORMERLY_ERASED, NO_KEY, WITHHELD, KEYLESS].includes(saved)

/**
 * Returns the form in which a consumer with these filters saves a message. It withholds plaintext if the consumer can
 * receive personal facts, because no erasure would reach the copies in backups, restore points and journals.
 */
export function withoutPlaintext(
  session: Session,
  filters: readonly CheckedFilter[],
  message: string,
): string {
  const personal = personalData(session)
  if (personal === undefined || message === '' || isProtected(message)) return message
  const mayReceive = (fact: string) => filters.some((filter) => admitsFact(filter, fact))
  return [...personal.facts.keys()].some(mayReceive) ? KEYLESS : message
}

function encrypted(
  key: Uint8Array,
  own: DataKey | undefined,
  message: string,
  associated = ASSOCIATED,
): string {
  const subject = Buffer.from(own?.subject ?? '')
  const text = Buffer.from(message).subarray(0, MAX_BYTES - subject.length)
  const parts = [subject, encryptBytes(key, associated, text)]
  return [ENCRYPTED, ...parts.map((bytes) => bytes.toString('base64'))].join(' ')
}

/** Returns the form in which a store with encryption saves the error message of an attempt. It never rejects. */
export async function savedMessage(
  { keys, erasedUpTo, use }: Pick<HandlerAttempt, 'keys' | 'erasedUpTo' | 'use'>,
  event: RecordedEvent | undefined,
  message: string,
): Promise<string> {
  const key = event && keyOfEvent(event)
  const only = combineUses(use, key)
  if (typeof only === 'object') {
    if (only.isErased) return ERASED
    // The attempt may have read another store, whose keys this one cannot fetch.
    if (only.isUsable && (only === key || keys.has(only)))
      return encrypted(only.bytes, only, message)
  }
  const errorKey = await within(VAULT_MS, keys.errorKeyFor(erasedUpTo), null).catch(() => null)
  if (errorKey === undefined || key?.isErased) return ERASED
  if (errorKey === null) return NO_KEY
  if (only === undefined) {
    const text = encrypted(messageKey(errorKey, undefined), undefined, message, IMPERSONAL)
    return `${text} ${errorKey.generation} ${IMPERSONAL}`
  }
  const own = key?.isUsable ? key : undefined
  return `${encrypted(messageKey(errorKey, own), own, message)} ${errorKey.generation}`
}

/**
 * Returns `saved` with its `error` decrypted. If that is not possible, the error says why, after the summary that the
 * writer has sent with it.
 */
export async function withReadableError<T extends { readonly error: string | undefined }>(
  keys: DataKeys | undefined,
  saved: T,
): Promise<T> {
  const { errorSummary, ...rest } = saved as T & { readonly errorSummary?: string }
  const shown = (error: string | undefined) => ({ ...rest, error }) as unknown as T
  const explained = (why: string) => shown(errorSummary ? `${errorSummary} ${why}` : why)
  const { error } = saved
  if (error === undefined || !isProtected(error)) return shown(error)
  if (!error.startsWith(ENCRYPTED)) return explained(error)
  const reading = keys && decrypted(keys, error).catch(() => undefined)
  const text = await within(VAULT_MS, reading, undefined)
  if (text === undefined) return explained(`${ENCRYPTED} ${HOW_TO_READ}`)
  return text === ERASED ? explained(text) : shown(text)
}

const partsOf = (saved: string): string[] => saved.slice(ENCRYPTED.length + 1).split(' ')

export const isImpersonal = (saved: string | undefined): saved is string =>
  saved?.startsWith(ENCRYPTED) === true && partsOf(saved)[3] === IMPERSONAL

/** Decrypts the impersonal ones among saved messages. The others, and all without keys, stay as they are. */
export function revealed(keys: DataKeys | undefined, saved: readonly string[]): Promise<string[]> {
  const reveal = async (one: string): Promise<string> => {
    if (keys === undefined || keys.vaultProblem !== undefined || !isImpersonal(one)) return one
    return (await within(VAULT_MS, decrypted(keys, one), undefined).catch(() => undefined)) ?? one
  }
  return Promise.all(saved.map(reveal))
}

async function decrypted(keys: DataKeys, saved: string): Promise<string | undefined> {
  const [subject, bytes = '', generation, associated = ASSOCIATED] = partsOf(saved)
  const [[own], errorKey] = await Promise.all([
    subject ? keys.fetch([Buffer.from(subject, 'base64').toString()]) : [],
    generation === undefined ? null : keys.errorKeyOf(Number(generation)),
  ])
  if (errorKey === undefined || own?.isErased) return ERASED
  const key = errorKey ? messageKey(errorKey, own) : own?.bytes
  return key && decryptBytes(key, associated, Buffer.from(bytes, 'base64'))?.toString()
}
