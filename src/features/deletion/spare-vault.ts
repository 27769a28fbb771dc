// Keeps retention rules from expiring the events of a vault, which would make all encrypted payloads unreadable.

import { KEY_BYTES } from '../../base/secrets.js'
import { NONCE_BYTES, TAG_BYTES } from '../../log/codec/cipher.js'
import { MASTER_KEYS } from '../../log/codec/envelope.js'
import { ERASED, KEY } from '../../log/codec/vault-facts.js'
import { LogQuery } from '../../log/read/query.js'
import type { Session } from '../../log/read/session.js'
import { querySpec } from '../../log/read/spec.js'
import type { NativeExpiry } from '../../native/binding.js'

const VAULT_EVENTS = [{ fact: [KEY, ERASED] }, { entity: [{ exact: MASTER_KEYS }] }]

/** Spares a vault's events among those that are due to expire, and returns whether there were any. */
export async function spareVault(session: Session, expiry: NativeExpiry): Promise<boolean> {
  const spec = () => querySpec(VAULT_EVENTS, {}, undefined)
  if (!(await expiry.newest(spec()))) return false
  // Nothing marks a vault, and other stores may use these facts too, so it is recognised by a wrapped key.
  const newest = { backwards: true, limit: 1, decrypt: false }
  const [key] = await new LogQuery(session, [{ fact: [KEY] }], newest).toArray()
  const isWrapped =
    key?.contentType === 'application/octet-stream' &&
    key.bytes().length === NONCE_BYTES + KEY_BYTES + TAG_BYTES
  if (isWrapped) await expiry.spare(spec())
  return isWrapped
}
