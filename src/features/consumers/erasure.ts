// Erases what the records of keys hold of deleted or redacted events: entity names and error messages.

import type { StoreContext } from '../../log/context.js'
import { isOutdated } from '../snapshots/outdated.js'
import type { ConsumerContext } from './context.js'
import { eventsOfKey, type KeyRecord, triedAnew } from './key.js'
import { type ConsumerRecord, encodeKey, keyRecordName, listKeys, listRecords } from './records.js'

/** Replaces the message of an error, which may quote any event of the entity. */
export const ERASED =
  'The message was erased, because events of the entity were deleted or redacted.'

/** Returns what is left of a key's record. Undefined if the key has no event that can be seen from there on. */
export async function withoutDeleted(
  { session }: StoreContext,
  consumer: Pick<ConsumerRecord, 'filters' | 'order'>,
  key: string,
  record: KeyRecord,
): Promise<KeyRecord | undefined> {
  if (session.native.deletionEpoch === 0) return record
  const { position } = record
  const window = { after: position - 1, limit: 1 }
  const [next] = await eventsOfKey(session, consumer, key, window).toArray()
  if (next === undefined) return undefined
  if (next.position !== position) return triedAnew(record, next.position)
  if (record.error === '' || record.error === ERASED) return record
  const read = { forgettings: record.errorEpoch ?? 0, version: next.version }
  return (await isOutdated(session, read, next.entity)) ? { ...record, error: ERASED } : record
}

/** Lets consumers go on behind deleted events, erases messages, and removes the records of keys that have no others. */
export async function passDeletedEvents(open: ConsumerContext): Promise<void> {
  const { state } = open
  for await (const page of listRecords(state)) {
    for (const [name, consumer] of page) {
      await open.owners.ask(name, 'saved')
      for await (const keys of listKeys(state, name, consumer.since)) {
        for (const [key, record] of keys) {
          if (record === undefined) continue
          const left = await withoutDeleted(open, consumer, key, record)
          if (left === record) continue
          if ((await open.owners.ask(name, 'passDeleted', key)) !== undefined) continue
          const value = left && encodeKey(left, consumer.since)
          await state.set('waiting', keyRecordName(name, key), value, -1)
        }
      }
    }
  }
}
