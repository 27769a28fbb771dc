// Closes a store, after waiting for the writing calls that were made before.

import { noteClosing } from './closing-directories.js'
import type { StoreContext } from './context.js'
import { fromNative } from './errors/errors.js'
import { logLeftBehind } from './health/conditions.js'
import { channels, traced } from './health/telemetry.js'
import { within } from './loop/time.js'
import { TIMEOUTS } from './loop/timeouts.js'

export function closeStore(context: StoreContext): Promise<void> {
  const { path } = context
  if (path === undefined) return closeContext(context)
  const { readOnly } = context.info
  const closed = traced(channels.closing, { path, readOnly }, () => closeContext(context))
  if (!readOnly) noteClosing(path, closed)
  return closed
}

async function closeContext(context: StoreContext): Promise<void> {
  const { access, session, queue, info, state, writer } = context
  session.health.close()
  writer.beginClosing()
  session.hook?.beginClosing()
  // If there is nothing to wait for, nothing is awaited, so that the store refuses further calls at once.
  const ended = context.shutdown.close()
  if (ended !== undefined) await ended
  if (queue.needsSession) await queue.handedOver()
  const reviews = queue.endReviews()
  // Only closing the engine ends an append that waits for a journal which is down.
  if (reviews !== undefined) await within(TIMEOUTS.reviewsAtClose, reviews, undefined)
  // The properties of a closed store keep their last values.
  info.refresh()
  const handedOver = queue.handedOver()
  const native = session.close()
  await handedOver
  await context.order.settled()
  await context.shutdown.last?.()
  await state.settled()
  if (access.mode !== 'embedded') await queue.drained()
  try {
    await writer.close().finally(async () => {
      const foreign = await native.close()
      if (foreign !== null)
        logLeftBehind({ code: 'FOREIGN_FILE', message: foreignFileAdvice(foreign) })
    })
  } catch (error) {
    throw fromNative(error)
  } finally {
    // Every pending append receives an outcome, even if the store is poisoned, so this cannot hang.
    await queue.drained()
    queue.detach()
    session.hook?.close()
    context.shutdown.onClosed?.()
    // What these close is only a copy of what the journal has, so an error loses nothing.
    for (const step of context.shutdown.afterwards) await step().catch(() => {})
  }
}

/** For a file that this process has created in the store, and to which the store's owner cannot write. */
export const foreignFileAdvice = (path: string): string =>
  `The owner of the store cannot write to ${path}, which belongs to the user of this process. Restore the ownership of the store's files with 'chown -R', and run this as the owner or as root.`
