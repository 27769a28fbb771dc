// Finds out whether a store has encrypted events, and up to which position.

import type { Call, CallDeclaration } from '../../core/calls/writer.js'
import type { StoreContext } from '../../core/context.js'
import { fromNative } from '../../core/errors/errors.js'
import { readHead } from '../../core/read/single-events.js'

export const ENVELOPE_BOUND: CallDeclaration<undefined, number> = {
  name: 'envelopeBound',
  action: 'Looking for encrypted events',
  right: 'read',
  lasts: 'long',
}

/**
 * Returns a position at or after the newest encrypted event, even a deleted one, or -1 if there is none. Returns
 * undefined for a limited token.
 *
 * Content types are not indexed, so the engine reads segments from the newest backwards until one has such an event. In
 * a store without any, it reads them all. It skips segments that an earlier call, a backup or a verification has read
 * since the store was opened.
 */
export async function newestEnvelopeBound(context: StoreContext): Promise<number | undefined> {
  if (context.access.isLimited) return undefined
  if (context.access.mode !== 'connected') return envelopeBoundHere(context)
  return context.writer.call(ENVELOPE_BOUND, undefined)
}

/** Runs the search in a process that has the store's files. */
export async function envelopeBoundHere({ session }: StoreContext, call?: Call): Promise<number> {
  // Catch up first, because another process may have appended.
  await readHead(session)
  for (;;) {
    call?.signal?.throwIfAborted()
    const bound = await session.addon.envelopeBound().catch((error: unknown) => {
      throw fromNative(error)
    })
    if (bound !== null) return bound
  }
}
