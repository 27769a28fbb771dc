// The content types of an envelope, which is an encrypted payload, and the errors that any reader of one can meet.

import type { TetralogError } from '../errors/coded-error.js'
import { keyError } from '../errors/errors.js'

export const ENVELOPE_TYPE = 'application/vnd.tetralog.encrypted'
/** The content type of a JSON object that has clear members, and the envelope in base64 as a further member. */
export const JSON_ENVELOPE_TYPE = `${ENVELOPE_TYPE}+json`

export const isEnvelopeType = (contentType: unknown): boolean =>
  contentType === ENVELOPE_TYPE || contentType === JSON_ENVELOPE_TYPE

/** Creates the error for an operation that needs the option `encryption`. */
export function encryptionMissing(what: string, subject?: string): TetralogError {
  const message = `${what} needs the vault and its keys: open the store with the option encryption: { keys, vault }.`
  return Object.assign(keyError('missing', message, subject), { needsEncryption: true })
}

/** Errors that came from a vault. They must not be mistaken for an outage of the store's own writer. */
export const vaultErrors: WeakSet<object> = new WeakSet()

export const isVaultError = (error: unknown): boolean => vaultErrors.has(error as object)
