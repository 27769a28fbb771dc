// `consumers.create()`, `receive()` and `settle()`, in the calling process. `pull-consumers.ts` is the writer's side.

import { bucketDurability } from '../../bucket/store/durability.js'
import type { StoreContext } from '../../core/context.js'
import { consumerRunning, readOnly, type TetralogError } from '../../core/errors/errors.js'
import { unlessAborted } from '../../core/loop/abort.js'
import { KeepAlive } from '../../core/loop/alive.js'
import { now, pid } from '../../core/loop/platform.js'
import { within } from '../../core/loop/time.js'
import { readEvents } from '../../core/read/by-position.js'
import { refuseInvalidFilters } from '../../core/read/query.js'
import { readHead } from '../../core/read/single-events.js'
import type { ShutdownSteps } from '../../core/shutdown-steps.js'
import { followedFilters } from '../../core/subscribe/options.js'
import { optionalSignal, readFields } from '../../core/validate/options.js'
import type { DataKeys } from '../../personal/codec/envelope.js'
import { dataKeys, personalData } from '../../personal/hook.js'
import { allUses, combineUses, type KeyUse } from '../../personal/read/key-use.js'
import { keyOfEvent } from '../../personal/read/payloads.js'
import { fieldChecks } from '../../schemas/payloads/payload-schemas.js'
import type { Lease, RecordedEvent, SettleResult } from '../../types/index.js'
import { refuseWrittenDue } from '../due.js'
import { savedMessage, WITHHELD } from '../encrypted-errors.js'
import { consumerName } from '../options.js'
import { ownConsumers } from '../own.js'
import { waitFor } from '../store-waits.js'
import type { ReceiveRequest, SettlementEntry } from './calls.js'
import {
  CREATE_CONSUMER,
  type Grant,
  RECEIVE,
  type ReceiveReply,
  releasesOf,
  SETTLE,
} from './calls.js'
import { settleAfterWrites, whileRenewing } from './held-leases.js'
import { checkReceive, entriesOf, leaseText, pullOptions } from './options.js'
import { receptionsOf } from './receptions.js'
import { eventsOf } from './sent-events.js'

/** How long closing the store waits for one of these calls. Without a limit, it could wait for a whole failover. */
const CLOSING_MS = 2000

export async function createConsumer(
  context: StoreContext,
  rawName: unknown,
  match: unknown,
  rawOptions: unknown,
): Promise<void> {
  const { session, info, order, writer, shutdown } = context
  const name = consumerName(rawName)
  const named = session.toKeep(followedFilters(match, 'filter'), 'filter')
  const filters =
    personalData(context.session)?.forWriter(named, 'filter', 'a consumer', 'waits') ?? named
  const options = pullOptions(rawOptions)
  refuseWrittenDue(options.due, filters, session.conversions)
  session.refuseIfClosed()
  refuseInvalidFilters(session, filters)
  if (info.readOnly) throw readOnly()
  if (ownConsumers(context).get(name) === 'handler') throw consumerRunning(name, pid, 'here')
  const durability = bucketDurability(context).resolveForDelivery(options.pull.durability)
  const start = options.start === 'now' ? order.run((slot) => slot.position()) : options.start
  const create = async (): Promise<void> => {
    await writer.call(CREATE_CONSUMER, {
      ...options,
      pull: { ...options.pull, durability },
      name,
      filters,
      isFilterOmitted: match === undefined,
      start: await start,
      isFromNow: options.start === 'now',
    })
  }
  await beforeClosing(shutdown, Promise.all([start, order.runBeside(name, create)]))
}

/** Makes `store.close()` wait for a call before it stops the pull consumers. */
function beforeClosing<T>(shutdown: ShutdownSteps, call: Promise<T>): Promise<T> {
  const wait = async () => void (await within(CLOSING_MS, call, undefined))
  return call.finally(shutdown.add('consumers', wait))
}

/** Leases events and reads them. */
export function receiveEvents(
  context: StoreContext,
  name: unknown,
  options: unknown = {},
): Promise<Lease[]> {
  const use = leasesOf.bind(undefined, context)
  return withLeases(context, name, options, use, context.access.mode === 'connected')
}

/**
 * Leases events, and renews the leases while `use` runs. If that returns an empty list, it leases again. If it returns
 * undefined, because it has deferred the events, it does so only while there is time left to wait.
 */
export async function withLeases<T>(
  context: StoreContext,
  name: unknown,
  options: unknown,
  use: (
    request: ReceiveRequest,
    received: ReceiveReply,
    signal: AbortSignal | undefined,
  ) => Promise<T[] | undefined>,
  wantsEvents = false,
): Promise<T[]> {
  const given = readFields(options, 'options', ['limit', 'waitMs', 'worker', 'signal'])
  const { limit, waitMs, worker: caller = receptionsOf(context).worker } = given
  const receive = checkReceive({ name, limit, waitMs, caller, wantsEvents })
  const signal = optionalSignal(given.signal)
  const alive = new KeepAlive()
  alive.set(receive.waitMs > 0)
  try {
    const until = now() + receive.waitMs
    const earlier = context.order.settledAbout(receive.name)
    if (earlier !== undefined) await unlessAborted(earlier, signal)
    for (;;) {
      context.session.refuseIfClosed()
      signal?.throwIfAborted()
      const waitMs = Math.min(Math.max(Math.ceil(until - now()), 0), receive.waitMs)
      const received = await context.writer.call(RECEIVE, { ...receive, waitMs }, { signal })
      if (!received?.grants.length) return []
      const reading = use(receive, received, signal)
      const leases = await whileRenewing(context, receive.name, received, reading)
      if (leases === undefined ? now() >= until : leases.length > 0) return leases ?? []
    }
  } finally {
    alive.set(false)
  }
}

/** `isHandledHere` is false if the events are sent to another process. */
export function noteReceived(
  context: StoreContext,
  { name }: ReceiveRequest,
  grants: Iterable<Grant>,
  isHandledHere: boolean,
): void {
  const keys = dataKeys(context.session)
  if (keys === undefined) return
  const reception = { erasedUpTo: keys.erasedUpTo, uses: isHandledHere ? allUses.count : undefined }
  for (const [position] of grants) receptionsOf(context).add(name, position, reception)
}

async function leasesOf(
  context: StoreContext,
  request: ReceiveRequest,
  received: ReceiveReply,
  signal?: AbortSignal,
): Promise<Lease[] | undefined> {
  const { name } = request
  const read = await readLeased(context, name, received, signal)
  const events = new Map<Grant, RecordedEvent>()
  for (const grant of received.grants) {
    const event = read.get(grant[0])
    if (event !== undefined) events.set(grant, event)
  }
  if ((await deferIncomplete(context, name, events)) && events.size === 0) return undefined
  noteReceived(context, request, events.keys(), true)
  return [...events].map(([[position, attempt, id], event]) => ({
    event,
    attempt,
    lease: leaseText(name, position, id),
  }))
}

/** Defers the events that lack a required field, and removes them from the map. Returns whether there were any. */
async function deferIncomplete(
  context: StoreContext,
  name: string,
  events: Map<Grant, RecordedEvent>,
): Promise<boolean> {
  const { writer } = context
  const requiredFields = fieldChecks(context)
  if (requiredFields === undefined) return false
  const entries: SettlementEntry[] = []
  for (const [grant, event] of events) {
    try {
      requiredFields.admit(event)
    } catch (thrown) {
      const [error, [position, , leaseId]] = [thrown as TetralogError, grant]
      events.delete(grant)
      entries.push({ position, leaseId, action: 'defer', ...waitFor(error, position) })
    }
  }
  if (entries.length === 0) return false
  await writer.call(SETTLE, { name, entries })
  return true
}

/**
 * Reads the events of new leases, and returns them by position. It releases the leases whose first event has since been
 * deleted, and all leases on an error.
 */
export async function readLeased(
  context: StoreContext,
  name: string,
  received: ReceiveReply,
  signal?: AbortSignal,
): Promise<Map<number, RecordedEvent>> {
  const { access, session, writer } = context
  let unread = received.grants
  try {
    // In a shared directory, this process's view of the log may be behind the writer's.
    if (access.mode === 'shared' || access.mode === 'attached') await readHead(session)
    const events = await eventsOf(session, received)
    // The writer has waited for the events, but it knows nothing of a client's vault.
    if (
      access.mode !== 'embedded' &&
      bucketDurability(context).appliesToDelivery(received.durability) &&
      events.values().some(({ subject }) => subject !== undefined)
    )
      await unlessAborted(bucketDurability(context).confirmKeys(), signal)
    signal?.throwIfAborted()
    unread = unread.filter(([position]) => !events.has(position))
    return events
  } finally {
    // If the release fails, the leases expire instead.
    if (unread.length > 0)
      await writer.call(SETTLE, { name, entries: releasesOf(unread) }).catch(() => {})
  }
}

/**
 * Encrypts the error messages of entries. The message for a deleted event is dropped, because that event may have been
 * encrypted.
 */
async function withSavedMessages(
  context: StoreContext,
  keys: DataKeys,
  name: string,
  entries: readonly SettlementEntry[],
): Promise<SettlementEntry[]> {
  const failed = entries.filter(({ error }) => error !== undefined)
  // The work between `receive()` and `settle()` has no async context, so all that was decrypted meanwhile counts.
  const attempt = { keys, erasedUpTo: keys.erasedUpTo, use: undefined as KeyUse }
  for (const { position } of failed) {
    const { erasedUpTo = Infinity, uses } = receptionsOf(context).get(name, position) ?? {}
    attempt.erasedUpTo = Math.min(attempt.erasedUpTo, erasedUpTo)
    attempt.use = combineUses(attempt.use, uses === undefined ? 'anybody' : allUses.since(uses))
  }
  const events = await readEvents(
    context.session,
    failed.map(({ position }) => position),
  )
  const byPosition = new Map(failed.map(({ position }, nth) => [position, events[nth]]))
  // All entries share one message. If they concern several subjects, no single key would let each of them erase it.
  const isOfSeveral = new Set(events.map((event) => event?.subject)).size > 1
  // That may have been other work, so it can only confirm the event's own subject.
  if (attempt.use && !events.some((event) => event && keyOfEvent(event) === attempt.use))
    attempt.use = 'anybody'
  return Promise.all(
    entries.map(async ({ error, ...entry }) => {
      const event = byPosition.get(entry.position)
      if (error === undefined || event === undefined) return entry
      return {
        ...entry,
        error: isOfSeveral ? WITHHELD : await savedMessage(attempt, event, error),
      }
    }),
  )
}

export async function settleEvents(
  context: StoreContext,
  rawName: unknown,
  settlement: unknown,
): Promise<SettleResult<number | string>> {
  const name = consumerName(rawName)
  const entries = entriesOf(name, settlement, dataKeys(context.session) !== undefined)
  context.session.refuseIfClosed()
  const send = (sent: readonly SettlementEntry[]) =>
    settleAfterWrites(context, { name, entries: sent })
  const given = [...entries.values()]
  const keys = dataKeys(context.session)
  const mayQuote = keys && given.some(({ error }) => error !== undefined)
  const settling = mayQuote ? withSavedMessages(context, keys, name, given).then(send) : send(given)
  const { results } = await beforeClosing(context.shutdown, settling)
  for (const { position, action } of given)
    if (keys && action === 'done') receptionsOf(context).delete(name, position)
  return { ignored: [...entries.keys()].filter((_, index) => results[index] === 'ignored') }
}
