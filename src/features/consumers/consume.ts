// store.consume(): validates the call, and acquires the name.
import { closed, consumerRunning, readOnly } from '../../base/errors.js'
import { inPresentContext } from '../../base/loop/context.js'
import { pid } from '../../base/platform.js'
import { channels, tracedWithoutResult } from '../../base/telemetry.js'
import type { StoreContext } from '../../log/context.js'
import { refuseInvalid } from '../../log/read/query.js'
import { presentStart } from '../../log/subscribe/follower.js'
import { followedFilters } from '../../log/subscribe/options.js'
import type { Consumer } from '../../types/index.js'
import { warnOfRules } from './due.js'
import { OwnedConsumer } from './handler/owned-consumer.js'
import { consumerName, consumerOptions, handlerOf } from './options.js'
import { Worker } from './pull/worker.js'
import { type Handler, newOwner } from './run/start.js'

export async function consume(
  context: StoreContext,
  givenName: unknown,
  match: unknown,
  givenHandler: unknown,
  givenOptions: unknown,
): Promise<Consumer> {
  const name = consumerName(givenName)
  const filters = followedFilters(match, 'filter')
  const handler = inPresentContext(
    tracedHandler(context.path, name, handlerOf<Handler>(givenHandler)),
  )
  const options = consumerOptions(givenOptions)
  const { session, info, ownConsumers, shutdown } = context
  session.refuseIfClosed()
  refuseInvalid(session, filters)
  session.personal?.refuseSearch(filters, 'filter', 'a consumer')
  if (shutdown.isClosing) throw closed()
  if (info.readOnly) throw readOnly()
  options.signal?.throwIfAborted()
  if (ownConsumers.has(name)) throw consumerRunning(name, pid, 'here')
  // What is appended from here on comes, although the consumer begins later.
  const present = presentStart(session, options.start)
  // The name is taken before anything is awaited.
  ownConsumers.set(name, options.distribute ? 'worker' : 'handler')
  const onEnd = (): void => void ownConsumers.delete(name)
  try {
    // A reset that was called before needs the consumer stopped.
    const [start] = await Promise.all([present, context.order.settled()])
    await warnOfRules(context, name, { filters, due: options.due })
    const job = { context, name, filters, handler, options, start, holder: newOwner() }
    return await (options.distribute ? Worker : OwnedConsumer).begin(job, onEnd)
  } catch (error) {
    onEnd()
    throw error
  }
}

/** Traces each call of a handler. */
function tracedHandler(path: string | undefined, name: string, handler: Handler): Handler {
  return (event, delivery) => {
    if (!channels.consumer.hasSubscribers) return handler(event, delivery)
    const trace = { path, name, position: event.position, attempt: delivery.attempt }
    return tracedWithoutResult(channels.consumer, trace, () => handler(event, delivery))
  }
}
