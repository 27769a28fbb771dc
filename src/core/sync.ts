// Implements `sync()`.

import { SYNC } from './calls/declared.js'
import type { StoreContext, WriterContext } from './context.js'
import { perStore } from './context.js'

/** Set on a node. Resolves when all earlier appends have settled, which the engine alone cannot tell there. */
export const appendsSettled = perStore<() => Promise<void>>()

/** Resolves when the writer has all earlier appends, and all other earlier writing calls have settled. */
export async function afterEarlierWrites({ session, queue, order }: StoreContext): Promise<void> {
  session.refuseIfClosed()
  const handedOver = queue.handedOver()
  await order.settled()
  await handedOver
  await queue.notResent()
}

export async function syncStore(context: StoreContext): Promise<void> {
  await afterEarlierWrites(context)
  await context.writer.call(SYNC, undefined)
}

export async function syncHere(context: WriterContext): Promise<void> {
  const settled = appendsSettled(context)
  if (settled !== undefined) await settled()
  await context.addon.sync()
}
