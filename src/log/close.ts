// Waits for pending appends, and closes the store.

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

export async function syncStore(open: StoreContext): Promise<void> {
  await afterEarlierWrites(open)
  await open.writer.call(SYNC, undefined)
}

export function closeStore(open: StoreContext): Promise<void> {
  const { path } = open
  if (path === undefined) return closeContext(open)
  const { readOnly } = open.info
  const closed = traced(channels.closing, { path, readOnly }, () => closeContext(open))
  if (!readOnly) noteClosing(path, closed)
  return closed
}

async function closeContext(open: StoreContext): Promise<void> {
  const { session, queue, info, state, writer } = open
  writer.beginClosing()
  // Without anything to wait for, the store refuses calls at once.
  const ended = open.shutdown.close()
  if (ended !== undefined) await ended
  // A schema may read the store while it checks an append.
  const checked = queue.schemas?.settled()
  if (checked !== undefined) await checked
  if (queue.needsSession) await queue.handedOver()
  // Properties of a closed store show its last state.
  info.refresh()
  const handedOver = queue.handedOver()
  const native = session.close()
  await handedOver
  await queue.schemas?.settled()
  await open.order.settled()
  await open.shutdown.last?.()
  await state.settled()
  if (writer.isOverRpc) await queue.drained()
  try {
    await writer.close().finally(async () => warnOfForeignFile(await native.close()))
  } catch (error) {
    throw fromNative(error)
  } finally {
    // Every pending append has its outcome by now or gets it, in a poisoned store too.
    await queue.drained()
    queue.detach()
    session.keys?.close()
    open.shutdown.onClosed?.()
  }
}

/** Reports that the owner of a store cannot go on with it, because of a file that this process has made there. */
export function warnOfForeignFile(path: string | null): void {
  if (path === null) return
  warn(
    'TETRALOG_FOREIGN_FILE',
    `The owner of the store cannot write to ${path}, which belongs to the user of this process. Give the store's files to the owner with 'chown -R', and run this as the owner or as root.`,
  )
}
