// store.consume(): checks the call, and takes the name.
import { hostname } from 'node:os'
import { consumerName, consumerOptions, handlerOf } from '../arguments/consumer.js'
import { followedFilters } from '../arguments/subscription.js'
import { closed, consumerRunning, readOnly } from '../engine/errors.js'
import { presentStart } from '../follow/follower.js'
import type { OpenStore } from '../lifecycle/parts.js'
import { inPresentContext } from '../loop/context.js'
import { pid, timeOrigin } from '../platform.js'
import { refuseInvalid } from '../read/query.js'
import { channels, traced } from '../telemetry.js'
import type { Consumer } from '../types.js'
import type { Handler } from './handling.js'
import { HeldConsumer } from './held-consumer.js'

export async function consume(
  open: OpenStore,
  givenName: unknown,
  match: unknown,
  givenHandler: unknown,
  givenOptions: unknown,
): Promise<Consumer> {
  const name = consumerName(givenName)
  const filters = followedFilters(match, 'filter')
  const handler = inPresentContext(tracedHandler(open.path, name, handlerOf<Handler>(givenHandler)))
  const options = consumerOptions(givenOptions)
  const { session, info, ownConsumers, shutdown } = open
  session.refuseIfClosed()
  refuseInvalid(session, filters)
  if (shutdown.isClosing) throw closed()
  if (info.readOnly) throw readOnly()
  options.signal?.throwIfAborted()
  if (ownConsumers.has(name)) throw consumerRunning(name, pid, 'here')
  // What is appended from here on comes, although the consumer begins later.
  const present = presentStart(session, options.start)
  // The name is taken before anything is awaited.
  ownConsumers.add(name)
  const onEnd = (): void => void ownConsumers.delete(name)
  try {
    // A reset that was called before needs the consumer stopped.
    const [start] = await Promise.all([present, open.order.settled()])
    const holder = {
      holding: crypto.randomUUID(),
      host: hostname(),
      pid,
      startedAt: timeOrigin,
    }
    return await HeldConsumer.begin({ open, name, filters, handler, options, start, holder }, onEnd)
  } catch (error) {
    onEnd()
    throw error
  }
}

/** Tells listeners of each call of a handler. */
function tracedHandler(path: string | undefined, name: string, handler: Handler): Handler {
  return (event, delivery) => {
    if (!channels.consumer.hasSubscribers) return handler(event, delivery)
    const trace = { path, name, position: event.position, attempt: delivery.attempt }
    return traced(channels.consumer, trace, async () => handler(event, delivery))
  }
}
