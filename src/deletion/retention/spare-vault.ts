// Keeps retention rules from expiring the events of a vault, which would make all encrypted payloads unreadable, and
// let erased subjects get new keys.

import type { NativeExpiry } from '../../core/addon/binding.js'
import { LogQuery } from '../../core/read/query.js'
import type { Session } from '../../core/read/session.js'
import { querySpec } from '../../core/read/spec.js'
import { KEY_BYTES } from '../../files/secrets.js'
import { NONCE_BYTES, TAG_BYTES } from '../../personal/codec/cipher.js'
import { MASTER_KEYS } from '../../personal/codec/envelope.js'
import { ERASED, KEY, VAULT_TAG } from '../../personal/codec/vault-facts.js'
import type { RecordedEvent } from '../../types/index.js'

const VAULT_EVENTS = [{ fact: [KEY, ERASED] }, { entity: [{ exact: MASTER_KEYS }] }]
const TAGGED_ERASURES = [{ fact: [ERASED], tags: { any: [VAULT_TAG] } }]
/**
 * The number of keys that are examined. One is not enough, because the newest keys may have been redacted, or appended
 * by another program.
 */
const SAMPLED_KEYS = 100

/** Spares a vault's events among those that are due to expire, and returns whether there were any. */
export async function spareVault(session: Session, expiry: NativeExpiry): Promise<boolean> {
  const spec = () => querySpec(VAULT_EVENTS, {}, undefined)
  if (!(await expiry.newest(spec())) || !(await hasVaultEvents(session))) return false
  await expiry.spare(spec())
  return true
}

/**
 * Whether the store is a vault. Other stores may use the same fact names, so this looks for a tagged erasure or a
 * wrapped key.
 */
async function hasVaultEvents(session: Session): Promise<boolean> {
  const newest = { backwards: true, limit: SAMPLED_KEYS, decrypt: false }
  // An erasure is appended before its key is deleted, so reading in this order cannot miss both.
  for await (const event of new LogQuery(session, [{ fact: [KEY] }], newest))
    if (isWrappedKey(event)) return true
  return (await new LogQuery(session, TAGGED_ERASURES, {}).count()) > 0
}

const isWrappedKey = (event: RecordedEvent): boolean =>
  event.contentType === 'application/octet-stream' &&
  event.bytes().length === NONCE_BYTES + KEY_BYTES + TAG_BYTES
