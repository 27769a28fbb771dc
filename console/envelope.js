// @ts-check
// What can be seen of an encrypted payload without its key.
import { membersOf } from './json.js'

/** @import { StoredEvent } from './api.js' */

const TYPE = 'application/vnd.tetralog.encrypted'
const VERSION = 1
/** Characters of base64 that hold the version, the length of the subject, and the longest subject. */
const SUBJECT_CHARACTERS = 344

/** @param {StoredEvent} event */
export const isEncrypted = ({ contentType }) => [TYPE, `${TYPE}+json`].includes(contentType)

/**
 * Whether an encrypted payload also has fields in plain text.
 * @param {StoredEvent} event
 */
export const hasClearFields = ({ contentType, payload = '{}', payloadIs }) =>
  contentType !== TYPE &&
  payloadIs !== 'bytes' &&
  payload.startsWith('{') &&
  [...membersOf(payload)].some(([name]) => name !== '$encrypted')

/**
 * Returns the subject of an encrypted event; undefined if its envelope is redacted or malformed.
 * @param {StoredEvent} event
 */
export function subjectOf({ contentType, payload = '{}' }) {
  const member = contentType === TYPE ? 'base64' : '$encrypted'
  try {
    const base64 = JSON.parse(new Map(membersOf(payload)).get(member) ?? '""')
    const [version, length = 0, ...rest] = Uint8Array.from(
      atob(base64.slice(0, SUBJECT_CHARACTERS)),
      (one) => one.charCodeAt(0),
    )
    if (version !== VERSION || length === 0 || rest.length < length) return undefined
    return new TextDecoder().decode(Uint8Array.from(rest.slice(0, length)))
  } catch {
    return undefined
  }
}
