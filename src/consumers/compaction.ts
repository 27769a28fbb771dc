// Removes the traces of deleted and expired events from what consumers have saved, before a compaction purges them.
//
// An owner may have such traces in its memory, and may be about to save them. So the compaction takes the consumer
// away from it, and changes the records itself. The writer refuses that owner's saves until it has loaded them again.
// An owner that replies is asked first, which spares it the redeliveries.

import type { FencingToken, NewValue } from '../core/calls/writer.js'
import { positionOf } from '../core/codec/checkpoint.js'
import type { StoreContext, WriterContext } from '../core/context.js'
import { Mutex } from '../core/loop/mutex.js'
import { stringifyJson } from '../core/loop/platform.js'
import { type FilterTerms, withoutTerms } from '../folds/snapshots/filter-terms.js'
import { applyNote, erasePeriods } from './ownership/handover.js'
import { consumerOwners } from './ownership/owners.js'
import { withoutDeleted } from './state/erasure.js'
import { countExpiredOfKey, type KeyRecord } from './state/key.js'
import { removeOrphans } from './state/orphans.js'
import {
  type ConsumerRecord,
  decodeConsumer,
  encodeConsumer,
  encodeKey,
  keyRecordName,
  listKeys,
  readKeys,
  readRecord,
  readSummarizedKeys,
} from './state/records.js'

export async function passDeletedEvents(context: WriterContext): Promise<void> {
  const { state } = context
  // One consumer's keys are checked at a time, or the requests could time out behind each other.
  const checking = new Mutex()
  const pass = async (name: string): Promise<void> => {
    const isRunning = await askOwner(context, name)
    // An owner that has not replied may still save a trace.
    const isSilent = !isRunning && (await consumerOwners(context).mayHaveOwner(name))
    if (isSilent || !(await checking.run(() => isErased(context, name, isRunning))))
      await consumerOwners(context).overrule(name, (tokens) => rewrite(context, name, tokens))
  }
  // All owners of a page are asked at once, so that the timeouts of a frozen process do not add up.
  for await (const page of state.list('consumer', ''))
    await Promise.all(page.map(({ name }) => pass(name)))
  await removeOrphans(state, '')
  await consumerOwners(context).eraseRequests()
}

/** Asks the owner to save a key again, or all of its unsaved keys. Returns whether it has done so. */
const askOwner = (context: WriterContext, name: string, key?: string): Promise<boolean> =>
  consumerOwners(context)
    .ask(name, 'passDeleted', key)
    .then(Boolean, () => false)

/** Returns false if a trace is stored that no running owner removes. */
async function isErased(
  context: WriterContext,
  name: string,
  isRunning: boolean,
): Promise<boolean> {
  const { state } = context
  const consumer = await readRecord(state, name)
  if (consumer === undefined) return true
  if (!isRunning && !(await readSummarizedKeys(state, name, consumer))) return false
  const isRewritten = async ({ key, record }: OutdatedKey): Promise<boolean> => {
    if (!isRunning || !(await askOwner(context, name, key))) return false
    // A reply alone does not prove that the trace is gone.
    const [stored] = await readKeys(state, name, consumer.since, [key])
    return stringifyJson(stored?.[1]) !== stringifyJson(record)
  }
  for await (const page of outdatedKeys(context, name, consumer))
    if (!(await Promise.all(page.map(isRewritten))).every(Boolean)) return false
  return true
}

interface OutdatedKey {
  readonly key: string
  readonly record: KeyRecord
  /** What may remain of the record. */
  readonly left: KeyRecord | undefined
}

async function* outdatedKeys(
  context: StoreContext,
  name: string,
  consumer: ConsumerRecord,
): AsyncGenerator<OutdatedKey[], void> {
  for await (const page of listKeys(context.state, name, consumer.since)) {
    const all = await Promise.all(
      page.map(async ([key, record]) => {
        return { key, record, left: await withoutDeleted(context, consumer, key, record) }
      }),
    )
    const outdated = all.filter(({ record, left }) => left !== record)
    if (outdated.length > 0) yield outdated
  }
}

/**
 * Rewrites the records of a consumer that cannot run meanwhile. Its summary has key names and a message, so it goes if
 * it no longer matches the keys, and the next run rebuilds it. Its owner is revoked in any case, so that it
 * also has to load the records if it reconnects to another writer.
 */
async function rewrite(
  context: WriterContext,
  name: string,
  tokens: readonly FencingToken[],
): Promise<void> {
  const { state } = context
  const consumer = await readRecord(state, name)
  if (consumer === undefined) return
  const dependsOn = await state.dependsOn('consumer', name)
  const owner = consumerOwners(context).revoked(name, consumer.owner)
  const save = (fields: Partial<ConsumerRecord>, keys: readonly NewValue[] = []) => {
    const value = encodeConsumer({ ...consumer, owner, ...fields })
    return state.commit([...keys, { kind: 'consumer', name, value, dependsOn }], tokens)
  }
  if (!(await readSummarizedKeys(state, name, consumer))) await save({ waiting: undefined })
  else if (owner !== consumer.owner) await save({})
  let { missed = 0 } = consumer
  for await (const page of outdatedKeys(context, name, consumer)) {
    const counts = await Promise.all(page.map((one) => expiredOf(context, consumer, one)))
    const expired = counts.reduce((sum, count) => sum + count, 0)
    if (expired > 0) await applyNote(state, { name, since: consumer.since, note: { losses: 1 } })
    missed += expired
    const keys = page.map(({ key, left }): NewValue => {
      const value = left && encodeKey(left, consumer.since)
      return { kind: 'waiting', name: keyRecordName(name, key), value, dependsOn: -1 }
    })
    await save({ waiting: undefined, missed }, keys)
  }
}

/** Counts the events of a key that have expired while it waited. */
function expiredOf(
  { session }: StoreContext,
  consumer: ConsumerRecord,
  { key, record, left }: OutdatedKey,
): Promise<number> {
  const end = consumer.order === 'none' ? Number(key) : positionOf(consumer.after)
  const asOf = Math.min((left?.position ?? Infinity) - 1, end)
  return countExpiredOfKey(session, consumer, key, { after: record.position - 1, asOf })
}

/**
 * Erases from consumers' saved filters the terms that only deleted events had. That is safe for a stopped consumer,
 * because `consume()` passes its filters at each start. Running consumers and pull consumers keep their filters.
 */
export async function eraseFilterTerms(context: WriterContext, terms: FilterTerms): Promise<void> {
  const { state } = context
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
        consumerOwners(context).names.includes(name) ||
        consumerOwners(context).isChanging(name) ||
        (await consumerOwners(context).runsElsewhere(name))
      const next = encodeConsumer({ ...record, filters: withoutTerms(record.filters, erased) })
      if (isInUse || !(await state.replace('consumer', name, value, next)))
        terms.keep({ kind: 'consumer', name }, erased)
    }
  }
}
