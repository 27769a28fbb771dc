// Syncs and closes a store, after waiting for the writing calls that were made before.

import { fromNative } from '../base/errors.js'
import { channels, traced } from '../base/telemetry.js'
import { warn } from '../base/warnings.js'
import { SYNC } from './calls.js'
import { noteClosing } from './closing.js'
import type { StoreContext } from './context.js'

/** Resolves when the writer has all earlier appends, and all other earlier writing calls have settled. */
export async function afterEarlierWrites({ session, queue, order }: StoreContext): Promise<void> {
  session.refuseIfClosed()
  const handedOver = queue.handedOver()
  await order.settled()
  await handedOver
}

export async function syncStore(context: StoreContext): Promise<void> {
  await afterEarlierWrites(context)
  await context.writer.call(SYNC, undefined)
}

export function closeStore(context: StoreContext): Promise<void> {
  const { path } = context
  if (path === undefined) return closeContext(context)
  const { readOnly } = context.info
  const closed = traced(channels.closing, { path, readOnly }, () => closeContext(context))
  if (!readOnly) noteClosing(path, closed)
  return closed
}

async function closeContext(context: StoreContext): Promise<void> {
  const { session, queue, info, state, writer } = context
  session.health.close()
  writer.beginClosing()
  queue.declarations.isClosing = true
  // If there is nothing to wait for, nothing is awaited, so that the store refuses further calls at once.
  const ended = context.shutdown.close()
  if (ended !== undefined) await ended
  if (queue.needsSession) await queue.handedOver()
  // The properties of a closed store keep their last values.
  info.refresh()
  const handedOver = queue.handedOver()
  const native = session.close()
  await handedOver
  await context.order.settled()
  await context.shutdown.last?.()
  await state.settled()
  if (writer.isOverRpc) await queue.drained()
  try {
    await writer.close().finally(async () => warnOfForeignFile(await native.close()))
  } catch (error) {
    throw fromNative(error)
  } finally {
    // Every pending append receives an outcome, even if the store is poisoned, so this cannot hang.
    await queue.drained()
    queue.detach()
    session.keys?.close()
    context.shutdown.onClosed?.()
  }
}

/** Warns that this process created a file in the store to which the store's owner cannot write. */
export function warnOfForeignFile(path: string | null): void {
  if (path === null) return
  warn(
    'TETRALOG_FOREIGN_FILE',
    `The owner of the store cannot write to ${path}, which belongs to the user of this process. Restore the ownership of the store's files with 'chown -R', and run this as the owner or as root.`,
  )
}
