// Removes the traces of deleted and expired events from a waiting key's record. Such a record has an entity's name, and
// an error message that may quote a payload.

import type { StoreContext } from '../../core/context.js'
import { readEvents } from '../../core/read/by-position.js'
import { isOutdated } from '../../folds/snapshots/outdated.js'
import type { EventSelection } from '../options.js'
import { eventsOfKey, type KeyRecord, keyOf, pendingAt } from './key.js'

/**
 * Replaces an error message, which may quote any event of the entity. It is stored and compared, so it must not change.
 */
export const ERASED =
  'The message was erased, because events of the entity were deleted or redacted.'

/**
 * Returns a key's record without traces of hidden events: moved to the key's next visible event, or with its message
 * erased. Returns the same object if nothing changes, and undefined if the key has no visible event left.
 */
export async function withoutDeleted(
  { session }: StoreContext,
  consumer: EventSelection,
  key: string,
  record: KeyRecord,
): Promise<KeyRecord | undefined> {
  const { deletionEpoch, hasExpired } = session.native
  if (deletionEpoch === 0 && !hasExpired) return record
  const { position } = record
  const window = { after: position - 1, limit: 1, decrypt: false }
  // The key's event usually still exists, and reading one position is much faster than a query.
  const [at] = session.isRemote ? [] : await readEvents(session, [position], false)
  const isThere = at !== undefined && keyOf(consumer.order, at) === key
  const [next] = isThere ? [at] : await eventsOfKey(session, consumer, key, window).toArray()
  if (next === undefined) return undefined
  if (next.position !== position) return pendingAt(next.position, record)
  if (record.error === '' || record.error === ERASED) return record
  const read = { deletionEpoch: record.errorEpoch ?? 0, version: next.version }
  return (await isOutdated(session, read, next.entity)) ? { ...record, error: ERASED } : record
}

/** Returns the message that readers get. A deletion or a redaction hides it at once, before the record is saved again. */
export async function shownError(
  context: StoreContext,
  consumer: EventSelection,
  key: string,
  record: KeyRecord,
): Promise<string> {
  const { error, isExpiry, isOwnMessage } = record
  if (error === '' || isExpiry || isOwnMessage) return error
  return (await withoutDeleted(context, consumer, key, record)) === record ? error : ERASED
}
