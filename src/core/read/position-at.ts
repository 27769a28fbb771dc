// store.positionAt(): finds a position by recorded time.

import { Cursor } from './cursor.js'
import { eventRequest } from './event-request.js'
import type { Session } from './session.js'
import { allSpec } from './spec.js'
import type { Window } from './window.js'

/**
 * Returns the position of the last event recorded at or before a time, or -1. This is the head of an empty read as of
 * that time.
 */
export async function positionAt(
  session: Session,
  asOf: Date,
  window: Window = {},
): Promise<number> {
  const nothing = () => allSpec({ asOf, from: Number.MAX_SAFE_INTEGER }, 1)
  const cursor = new Cursor(eventRequest(session, window, nothing))
  await cursor.pull()
  return cursor.head
}
