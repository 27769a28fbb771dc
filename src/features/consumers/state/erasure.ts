// Removes the traces of deleted and expired events from the records of consumers. Those records can hold entity names,
// error messages that quote payloads, and filters that name an entity or a tag.

import { hasCode } from '../../../base/errors.js'
import { positionOf } from '../../../log/codec/checkpoint.js'
import type { StoreContext } from '../../../log/context.js'
import { readEvents } from '../../../log/read/by-position.js'
import { countMissed } from '../../../log/read/missed.js'
import type { NewValue } from '../../../log/writer.js'
import { type FilterTerms, withoutTerms } from '../../snapshots/filter-terms.js'
import { isOutdated } from '../../snapshots/outdated.js'
import type { ConsumerContext } from '../context.js'
import type { Selection } from '../options.js'
import { erasePeriods } from '../ownership/handover.js'
import { eventsOfKey, type KeyRecord, keyOf, pendingAt } from './key.js'
import {
  type ConsumerRecord,
  decodeConsumer,
  encodeConsumer,
  encodeKey,
  keyRecordName,
  listKeys,
  listRecords,
  readKeys,
  readRecord,
  readSummarizedKeys,
} from './records.js'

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
  consumer: Selection,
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
  const read = { forgettings: record.errorEpoch ?? 0, version: next.version }
  return (await isOutdated(session, read, next.entity)) ? { ...record, error: ERASED } : record
}

/**
 * Applies `withoutDeleted()` to the waiting keys of all consumers, for a compaction. A running consumer is asked to do
 * that itself. The records of a stopped one are changed here.
 */
export async function passDeletedEvents(context: ConsumerContext): Promise<void> {
  const { state, owners } = context
  for await (const [name, consumer] of listRecords(state)) {
    const isRunning = (await owners.ask(name, 'saved')) !== undefined
    if (isRunning) await owners.ask(name, 'passDeleted')
    else if (!(await readSummarizedKeys(state, name, consumer))) await dropSummary(context, name, 0)
    for await (const page of listKeys(state, name, consumer.since)) {
      const needsChange = await Promise.all(
        page.map(
          async ([key, record]) =>
            (await withoutDeleted(context, consumer, key, record)) !== record &&
            (await owners.ask(name, 'passDeleted', key)) === undefined,
        ),
      )
      const unhandled = page.filter((_, index) => needsChange[index]).map(([key]) => key)
      if (unhandled.length > 0) await changeKeys(context, name, unhandled)
    }
  }
}

interface KeyChange {
  readonly value: NewValue
  /** How many of the key's events have expired while it waited. */
  readonly expired: number
}

/**
 * Changes the keys of a consumer that has not replied. Its owner may only be disconnected or frozen, and must then load
 * its state again. Otherwise it would save the erased names and messages from its memory.
 */
async function changeKeys(
  context: ConsumerContext,
  name: string,
  keys: readonly string[],
): Promise<void> {
  const { owners } = context
  try {
    await owners.whileInterrupted(name, () => rewriteKeys(context, name, keys))
  } catch (error) {
    if (!hasCode(error, 'ERR_CONSUMER_RUNNING')) throw error
    // The consumer has just started. If it does not reply either, the compaction cannot wait for it.
    const replies = await Promise.all(keys.map((key) => owners.ask(name, 'passDeleted', key)))
    const unanswered = keys.filter((_, index) => replies[index] === undefined)
    if (unanswered.length > 0) await rewriteKeys(context, name, unanswered)
  }
}

/** Reads the records again before it changes them, because a run, `retry()` or `skip()` may have come in between. */
async function rewriteKeys(
  context: StoreContext,
  name: string,
  keys: readonly string[],
): Promise<void> {
  const { state } = context
  await state.settled()
  const consumer = await readRecord(state, name)
  if (consumer === undefined) return
  const page = await readKeys(state, name, consumer.since, keys)
  const found = await Promise.all(
    page.map(([key, record]) => changeOf(context, name, consumer, key, record)),
  )
  const changes = found.filter((change) => change !== undefined)
  if (changes.length === 0) return
  const expired = changes.reduce((sum, change) => sum + change.expired, 0)
  const values = changes.map(({ value }) => value)
  await dropSummary(context, name, expired)
  await state.commit(values, [])
}

/** Returns the new value for a key's record, or undefined if it needs no change. */
async function changeOf(
  context: StoreContext,
  name: string,
  consumer: ConsumerRecord,
  key: string,
  record: KeyRecord,
): Promise<KeyChange | undefined> {
  const { session } = context
  const left = await withoutDeleted(context, consumer, key, record)
  if (left === record) return undefined
  const end = consumer.order === 'none' ? Number(key) : positionOf(consumer.after)
  const passed = {
    after: record.position - 1,
    asOf: Math.min((left?.position ?? Infinity) - 1, end),
  }
  const value = left && encodeKey(left, consumer.since)
  return {
    value: { kind: 'waiting', name: keyRecordName(name, key), value, restsOn: -1 },
    expired: await countMissed(session, eventsOfKey(session, consumer, key, {}).filters, passed),
  }
}

/**
 * Removes the summary from a stopped consumer's record, and adds `expired` to its missed events. The summary holds key
 * names and a message, and must match the keys. The next run rebuilds it. The holder is removed too, so that it starts a
 * new run even if it reconnects to another writer.
 */
async function dropSummary({ state }: StoreContext, name: string, expired: number): Promise<void> {
  for (;;) {
    const bytes = await state.get('consumer', name)
    const record = bytes && decodeConsumer(bytes)
    if (!bytes || !record || (!record.waiting && !record.holder && expired === 0)) return
    const missed = (record.missed ?? 0) + expired
    const next = { ...record, waiting: undefined, holder: undefined, missed }
    if (await state.replace('consumer', name, bytes, encodeConsumer(next))) return
  }
}

/**
 * Erases from consumers' saved filters the terms that only deleted events had. That is safe for a stopped consumer,
 * because `consume()` passes its filters at each start. Running consumers and pull consumers keep their filters.
 */
export async function eraseFilterTerms(
  { state, owners }: ConsumerContext,
  terms: FilterTerms,
): Promise<void> {
  for await (const page of state.list('consumer', '')) {
    for (const { name, value } of page) {
      const record = decodeConsumer(value)
      await erasePeriods(state, name, async (filters) =>
        withoutTerms(filters, await terms.erased(filters)),
      )
      const erased = await terms.erased(record.filters)
      if (erased.length === 0) continue
      const isInUse =
        record.pull !== undefined ||
        owners.names.includes(name) ||
        (await owners.runsElsewhere(name))
      const next = encodeConsumer({ ...record, filters: withoutTerms(record.filters, erased) })
      if (isInUse || !(await state.replace('consumer', name, value, next)))
        terms.keep(`the consumer '${name}'`, erased)
    }
  }
}
