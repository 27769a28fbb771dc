// `store.consume()`, and the place to start reading this folder.
//
// A consumer must deliver each event at least once, in order within its key (by default the entity), and resume after a
// crash. The hard part is that some events cannot be finished now: their handler has failed, or is slow, or they are
// timers. Such events must neither hold up the others nor fill the memory. So they wait in the state log, while the
// checkpoint moves on without them.
//
// - `state/` holds the progress, in memory and on disk. `state/schedule.ts` decides which event is next.
// - `run/` drives a running consumer: it reads the log, applies the retry policy, and saves.
// - `handler/` delivers events to a function in this process, and `pull/` leases them to workers in any process.
// - `ownership/` ensures that only one process runs a consumer at a time.
//
// docs/internals/consumers.md follows one failed event through these files.

import { bucketDurability } from '../bucket/store/durability.js'
import type { StoreContext } from '../core/context.js'
import { closed, consumerRunning, hasCode, readOnly } from '../core/errors/errors.js'
import { channels, tracedWithoutResult } from '../core/health/telemetry.js'
import { bindAsyncContext } from '../core/loop/context.js'
import { pid } from '../core/loop/platform.js'
import { refuseInvalidFilters } from '../core/read/query.js'
import { resolveStart } from '../core/subscribe/follower.js'
import { followedFilters } from '../core/subscribe/options.js'
import { ON_LEAVE, STARTS_AFRESH } from '../emmett/adapter-keys.js'
import { dataKeys, personalData } from '../personal/hook.js'
import type { Consumer } from '../types/index.js'
import { refuseWrittenDue } from './due.js'
import { EventDelivery } from './handler/delivery.js'
import { OwnedConsumer } from './handler/owned-consumer.js'
import type { Handler } from './job.js'
import { NewestDelivery } from './newest-delivery.js'
import { refuseWithoutFilter } from './omissions.js'
import { consumerName, consumerOptions, handlerOf } from './options.js'
import { ownConsumers } from './own.js'
import { Worker } from './pull/worker.js'
import { newOwner, pinnedStart } from './run/start.js'
import { readRecord } from './state/records.js'

/** Validates the arguments, and resolves once the consumer is running or on standby. */
export async function consume(
  context: StoreContext,
  rawName: unknown,
  match: unknown,
  rawHandler: unknown,
  rawOptions: unknown,
): Promise<Consumer> {
  const name = consumerName(rawName)
  const named = context.session.toKeep(followedFilters(match, 'filter'), 'filter')
  const filters =
    personalData(context.session)?.forWriter(named, 'filter', 'a consumer', 'waits') ?? named
  const newestDelivery = new NewestDelivery(context)
  const noting = newestDelivery.noting(handlerOf<Handler>(rawHandler))
  const traced = tracedHandler(context.path, name, noting)
  const handler = bindAsyncContext(
    dataKeys(context.session) ? EventDelivery.tracking(traced) : traced,
  )
  const given = consumerOptions(rawOptions)
  refuseWrittenDue(given.due, filters, context.session.conversions)
  const options = {
    ...given,
    durability: bucketDurability(context).resolveForDelivery(given.durability),
  }
  const { access, session, info, shutdown } = context
  session.refuseIfClosed()
  refuseInvalidFilters(session, filters)
  if (shutdown.isClosing) throw closed()
  if (info.readOnly) throw readOnly()
  options.signal?.throwIfAborted()
  if (ownConsumers(context).has(name)) throw consumerRunning(name, pid, 'here')
  // With `from: 'now'`, the start is fixed here, so that events appended while the consumer starts are delivered.
  const present = options.start === undefined ? undefined : resolveStart(context, options.start)
  // Reserve the name before the first `await`, so that a second call of `consume()` is refused.
  ownConsumers(context).set(name, options.distribute ? 'worker' : 'handler')
  const onEnd = (): void => void ownConsumers(context).delete(name)
  try {
    // Wait for earlier calls of this store. One of them may be a reset, which needs the consumer to be stopped.
    const [resolved] = await Promise.all([
      Promise.resolve(present).catch((error: unknown) => startOfKnown(context, name, error)),
      context.order.settled(),
    ])
    const start =
      access.mode === 'connected' && resolved !== undefined
        ? await pinnedStart(context, resolved)
        : resolved
    if (match === undefined) refuseWithoutFilter(name, await readRecord(context.state, name))
    const owner = newOwner()
    const startsAfresh = Object(rawOptions)[STARTS_AFRESH] === true
    const job = {
      context,
      name,
      filters,
      handler,
      newestDelivery,
      options,
      start,
      isFromNow: options.start === 'now',
      startsAfresh,
      onLeave: Object(rawOptions)[ON_LEAVE],
      owner,
    }
    return await (options.distribute ? Worker : OwnedConsumer).begin(job, onEnd)
  } catch (error) {
    onEnd()
    throw error
  }
}

/** A consumer that exists continues from its checkpoint, so it may start although the journal cannot say where `'now'` is. */
async function startOfKnown(
  { session, state }: StoreContext,
  name: string,
  error: unknown,
): Promise<number> {
  if (!hasCode(error, 'ERR_JOURNAL') || (await readRecord(state, name)) === undefined) throw error
  return session.native.newest()
}

/** Wraps a handler so that each call is traced on the diagnostics channel, if that has subscribers. */
function tracedHandler(path: string | undefined, name: string, handler: Handler): Handler {
  return (event, delivery) => {
    if (!channels.consumer.hasSubscribers) return handler(event, delivery)
    const trace = { path, name, position: event.position, attempt: delivery.attempt }
    return tracedWithoutResult(channels.consumer, trace, () => handler(event, delivery))
  }
}
