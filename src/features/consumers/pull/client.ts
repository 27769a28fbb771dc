// consumers.create(), receive() and settle(), in the process that calls them.

import { consumerRunning, readOnly } from '../../../base/errors.js'
import { unlessAborted } from '../../../base/loop/abort.js'
import { KeepAlive } from '../../../base/loop/alive.js'
import { within } from '../../../base/loop/time.js'
import { now, pid } from '../../../base/platform.js'
import { optionalSignal, readFields } from '../../../base/validate/options.js'
import type { StoreContext } from '../../../log/context.js'
import { refuseInvalid } from '../../../log/read/query.js'
import { readHead } from '../../../log/read/single-events.js'
import type { ShutdownSteps } from '../../../log/shutdown-steps.js'
import { followedFilters } from '../../../log/subscribe/options.js'
import type { Lease, SettleResult } from '../../../types/index.js'
import { consumerName } from '../options.js'
import { readEvents } from './by-position.js'
import {
  CREATE_CONSUMER,
  type Grant,
  RECEIVE,
  releasesOf,
  SETTLE,
  type Settle,
  type Settled,
} from './calls.js'
import { checkReceive, entriesOf, pullOptions } from './options.js'

/** How long closing waits for a call. Without a limit, it would wait for the failover of a consumer's node. */
const CLOSING_MS = 2000

export async function createConsumer(
  { session, info, order, writer, ownConsumers, shutdown }: StoreContext,
  givenName: unknown,
  match: unknown,
  givenOptions: unknown,
): Promise<void> {
  const name = consumerName(givenName)
  const filters = followedFilters(match, 'filter')
  const options = pullOptions(givenOptions)
  session.refuseIfClosed()
  refuseInvalid(session, filters)
  if (info.readOnly) throw readOnly()
  if (ownConsumers.has(name)) throw consumerRunning(name, pid, 'here')
  const start = options.start === 'now' ? order.run((slot) => slot.position()) : options.start
  const create = async () =>
    writer.call(CREATE_CONSUMER, { ...options, name, filters, start: await start })
  await beforeClosing(shutdown, Promise.all([start, order.runBeside(name, create)]))
}

/** Makes `close()` wait for a call, before it stops the dispatchers. */
function beforeClosing<T>(shutdown: ShutdownSteps, call: Promise<T>): Promise<T> {
  const wait = async () => void (await within(CLOSING_MS, call, undefined))
  return call.finally(shutdown.add('consumers', wait))
}

export async function receiveEvents(
  open: StoreContext,
  name: unknown,
  options: unknown = {},
): Promise<Lease[]> {
  const given = readFields(options, 'options', ['limit', 'waitMs', 'signal'])
  const [receive, signal] = [checkReceive({ ...given, name }), optionalSignal(given.signal)]
  const alive = new KeepAlive()
  alive.set(receive.waitMs > 0)
  try {
    const until = now() + receive.waitMs
    const earlier = open.order.settledAbout(receive.name)
    if (earlier !== undefined) await unlessAborted(earlier, signal)
    for (;;) {
      open.session.refuseIfClosed()
      signal?.throwIfAborted()
      const waitMs = Math.min(Math.max(Math.ceil(until - now()), 0), receive.waitMs)
      const received = await open.writer.call(RECEIVE, { ...receive, waitMs }, { signal })
      if (!received?.grants.length) return []
      const leases = await readLeased(open, receive.name, received.grants, signal)
      if (leases.length > 0) return leases.map(({ event, attempt }) => ({ event, attempt }))
    }
  } finally {
    alive.set(false)
  }
}

export interface HeldLease extends Lease {
  readonly id: number
}

/** Reads the events of new leases. Releases those that were deleted meanwhile, and all of them after an error. */
export async function readLeased(
  { session, writer }: StoreContext,
  name: string,
  grants: readonly Grant[],
  signal?: AbortSignal,
): Promise<HeldLease[]> {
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
    return grants.flatMap(([, attempt, id], index) => {
      const event = events[index]
      return event === undefined ? [] : { event, attempt, id }
    })
  } finally {
    // If this fails, the leases expire.
    if (unread.length > 0)
      await writer.call(SETTLE, { name, entries: releasesOf(unread) }).catch(() => {})
  }
}

export async function settleEvents(
  open: StoreContext,
  name: unknown,
  settlement: unknown,
): Promise<SettleResult> {
  const settle = { name: consumerName(name), entries: entriesOf(settlement) }
  open.session.refuseIfClosed()
  const { results } = await beforeClosing(open.shutdown, settleAfterWrites(open, settle))
  const ignored = settle.entries.filter((_, index) => results[index] === 'ignored')
  return { ignored: ignored.map(({ position }) => position) }
}

/** A handler may not have awaited its writes, and its event is not done before they are. */
export async function settleAfterWrites(open: StoreContext, settle: Settle): Promise<Settled> {
  const { queue, order, writer } = open
  if (settle.entries.some(({ action }) => action === 'done'))
    await Promise.all([queue.settledBefore(queue.sequence), order.settled()])
  return writer.call(SETTLE, settle)
}
