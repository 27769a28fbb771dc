// consumers.create(), receive() and settle(), in the process that calls them.

import { consumerRunning, readOnly } from '../../../base/errors.js'
import { unlessAborted } from '../../../base/loop/abort.js'
import { KeepAlive } from '../../../base/loop/alive.js'
import { within } from '../../../base/loop/time.js'
import { now, pid } from '../../../base/platform.js'
import { optionalSignal, readFields } from '../../../base/validate/options.js'
import type { StoreContext } from '../../../log/context.js'
import { readEvents } from '../../../log/read/by-position.js'
import { refuseInvalid } from '../../../log/read/query.js'
import { readHead } from '../../../log/read/single-events.js'
import type { ShutdownSteps } from '../../../log/shutdown-steps.js'
import { followedFilters } from '../../../log/subscribe/options.js'
import type { Lease, RecordedEvent, SettleResult } from '../../../types/index.js'
import { warnOfRules } from '../due.js'
import { savedMessage, WITHHELD } from '../encrypted-errors.js'
import { consumerName } from '../options.js'
import type { Entry } from './calls.js'
import {
  CREATE_CONSUMER,
  CREATE_TIMED,
  type Grant,
  RECEIVE,
  type Received,
  releasesOf,
  SETTLE,
} from './calls.js'
import { settleAfterWrites, whileRenewing } from './held-leases.js'
import { checkReceive, entriesOf, leaseText, pullOptions } from './options.js'

/** How long closing waits for a call. Without a limit, it would wait for the failover of a consumer's node. */
const CLOSING_MS = 2000

export async function createConsumer(
  context: StoreContext,
  givenName: unknown,
  match: unknown,
  givenOptions: unknown,
): Promise<void> {
  const { session, info, order, writer, ownConsumers, shutdown } = context
  const name = consumerName(givenName)
  const filters = followedFilters(match, 'filter')
  const options = pullOptions(givenOptions)
  session.refuseIfClosed()
  refuseInvalid(session, filters)
  session.personal?.refuseSearch(filters, 'filter', 'a consumer')
  if (info.readOnly) throw readOnly()
  if (ownConsumers.get(name) === 'handler') throw consumerRunning(name, pid, 'here')
  const start = options.start === 'now' ? order.run((slot) => slot.position()) : options.start
  const create = async (): Promise<void> => {
    await writer.call(options.due ? CREATE_TIMED : CREATE_CONSUMER, {
      ...options,
      name,
      filters,
      start: await start,
    })
    await warnOfRules(context, name, { filters, due: options.due })
  }
  await beforeClosing(shutdown, Promise.all([start, order.runBeside(name, create)]))
}

/** Makes `close()` wait for a call, before it stops the pull consumers. */
function beforeClosing<T>(shutdown: ShutdownSteps, call: Promise<T>): Promise<T> {
  const wait = async () => void (await within(CLOSING_MS, call, undefined))
  return call.finally(shutdown.add('consumers', wait))
}

const callers = new WeakMap<StoreContext, string>()

/** Unless a program names its workers, each open store counts as one. */
function callerOf(context: StoreContext): string {
  if (!callers.has(context)) callers.set(context, crypto.randomUUID())
  return callers.get(context) as string
}

/** The leases are renewed until their events are read, and while `deliver` passes them on. */
export async function receiveEvents(
  context: StoreContext,
  name: unknown,
  options: unknown = {},
  deliver?: (leases: Lease[]) => Promise<void>,
): Promise<Lease[]> {
  const given = readFields(options, 'options', ['limit', 'waitMs', 'worker', 'signal'])
  const { limit, waitMs, worker: caller = callerOf(context) } = given
  const receive = checkReceive({ name, limit, waitMs, caller })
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
      const reading = leasesOf(context, receive.name, received, signal).then(async (leases) => {
        if (leases.length > 0) await deliver?.(leases)
        return leases
      })
      const leases = await whileRenewing(context, receive.name, received, reading)
      if (leases.length > 0) return leases
    }
  } finally {
    alive.set(false)
  }
}

async function leasesOf(
  context: StoreContext,
  name: string,
  { grants }: Received,
  signal?: AbortSignal,
): Promise<Lease[]> {
  const events = await readLeased(context, name, grants, signal)
  return [...events].map(([[position, attempt, id], event]) => ({
    event,
    attempt,
    lease: leaseText(name, position, id),
  }))
}

/** Reads the events of new leases. Releases those that were deleted meanwhile, and all of them after an error. */
export async function readLeased(
  { session, writer }: StoreContext,
  name: string,
  grants: readonly Grant[],
  signal?: AbortSignal,
): Promise<Map<Grant, RecordedEvent>> {
  let unread = grants
  try {
    // The reader of a shared directory may be behind its writer.
    if (writer.isOverRpc && !session.isRemote) await readHead(session)
    const events = await readEvents(
      session,
      grants.map(([position]) => position),
    )
    signal?.throwIfAborted()
    unread = grants.filter((_, index) => events[index] === undefined)
    return new Map(
      grants.flatMap((grant, index) => (events[index] ? [[grant, events[index]] as const] : [])),
    )
  } finally {
    // If this fails, the leases expire.
    if (unread.length > 0)
      await writer.call(SETTLE, { name, entries: releasesOf(unread) }).catch(() => {})
  }
}

/** Encrypts the messages about encrypted events. An event that was deleted since may have been one, and keeps no message. */
async function withSavedMessages(
  { session }: StoreContext,
  entries: readonly Entry[],
): Promise<Entry[]> {
  const failed = entries.filter(({ error }) => error !== undefined)
  const events = await readEvents(
    session,
    failed.map(({ position }) => position),
  )
  const byPosition = new Map(failed.map(({ position }, nth) => [position, events[nth]]))
  // All entries have the same message. Under one person's key, or under none, it would outlive the erasure of another.
  const isOfSeveral = new Set(events.map((event) => event?.subject)).size > 1
  return entries.map(({ error, ...entry }) => {
    const event = byPosition.get(entry.position)
    if (error === undefined || event === undefined) return entry
    return { ...entry, error: isOfSeveral ? WITHHELD : savedMessage(event, error) }
  })
}

export async function settleEvents(
  context: StoreContext,
  givenName: unknown,
  settlement: unknown,
): Promise<SettleResult<number | string>> {
  const name = consumerName(givenName)
  const entries = entriesOf(name, settlement)
  context.session.refuseIfClosed()
  const send = (sent: readonly Entry[]) => settleAfterWrites(context, { name, entries: sent })
  const given = [...entries.values()]
  const mayQuote = context.session.keys && given.some(({ error }) => error !== undefined)
  const settling = mayQuote ? withSavedMessages(context, given).then(send) : send(given)
  const { results } = await beforeClosing(context.shutdown, settling)
  return { ignored: [...entries.keys()].filter((_, index) => results[index] === 'ignored') }
}
