// Keeps retention rules from expiring the events of a vault, which would make all encrypted payloads unreadable, and
// let erased subjects get new keys.

import { KEY_BYTES } from '../../base/secrets.js'
import { NONCE_BYTES, TAG_BYTES } from '../../log/codec/cipher.js'
import { MASTER_KEYS } from '../../log/codec/envelope.js'
import { ERASED, KEY } from '../../log/codec/vault-facts.js'
import { EVERYTHING } from '../../log/read/filter.js'
import { LogQuery } from '../../log/read/query.js'
import type { Session } from '../../log/read/session.js'
import { querySpec } from '../../log/read/spec.js'
import type { NativeExpiry } from '../../native/binding.js'
import type { RecordedEvent } from '../../types/index.js'
import { hasExpiredEvents } from './deletions.js'

const VAULT_EVENTS = [{ fact: [KEY, ERASED] }, { entity: [{ exact: MASTER_KEYS }] }]
const SAMPLE_EVENTS = 1000

/** Spares a vault's events among those that are due to expire, and returns whether there were any. */
export async function spareVault(session: Session, expiry: NativeExpiry): Promise<boolean> {
  const spec = () => querySpec(VAULT_EVENTS, {}, undefined)
  if (!(await expiry.newest(spec())) || !(await looksLikeVault(session))) return false
  await expiry.spare(spec())
  return true
}

/**
 * Nothing marks a vault, and other stores may use its facts too, so it is recognised by a wrapped key. Once all its
 * subjects are erased it has no key, and is recognised by having no events but a vault's.
 */
async function looksLikeVault(session: Session): Promise<boolean> {
  const newest = { backwards: true, limit: SAMPLE_EVENTS, decrypt: false }
  const key = await new LogQuery(session, [{ fact: [KEY] }], newest).first()
  if (key !== undefined) return isWrappedKey(key)
  for await (const event of new LogQuery(session, EVERYTHING, newest)) {
    // A key may have been added since the first read.
    if (!(isErasure(event) || isWrappedKey(event) || event.entity === MASTER_KEYS)) return false
  }
  // Any store can look like this once its other events have expired.
  return !(await hasExpiredEvents(session))
}

const isWrappedKey = (event: RecordedEvent): boolean =>
  event.fact === KEY &&
  event.contentType === 'application/octet-stream' &&
  event.bytes().length === NONCE_BYTES + KEY_BYTES + TAG_BYTES

const isErasure = (event: RecordedEvent): boolean =>
  event.fact === ERASED && event.bytes().length === 0
