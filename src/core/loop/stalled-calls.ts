// Remembers the abort reasons that have ended a long wait for the store, so that a consumer can tell a handler whose
// timeout was spent in the store from one that spent it elsewhere.
import { unlessAborted } from './abort.js'
import { now } from './platform.js'

/** A shorter wait is normal work. A handler may simply have been late, or have made too many calls. */
const STALLED_MS = 100

const reasons = new WeakSet<object>()

/** Call this when a signal ends a wait for the store, which began at `since` on the clock of `now()`. */
export function noteAbortedWait({ reason }: AbortSignal, since: number): void {
  if (Object(reason) === reason && now() - since >= STALLED_MS) reasons.add(reason)
}

export const hasEndedStalledCall = (reason: object): boolean => reasons.has(reason)

/** Where a read may have to wait for others. One of local files is slow only if it asks for too much. */
export const readsFromAfar = (session: { hasCold: boolean; isRemote: boolean }): boolean =>
  session.isRemote || session.hasCold

/** Like `unlessAborted()`, for a read. */
export function unlessReadAborted<T>(
  session: Parameters<typeof readsFromAfar>[0],
  read: T | Promise<T>,
  signal: AbortSignal | undefined,
): T | Promise<T> {
  if (signal === undefined || !readsFromAfar(session)) return unlessAborted(read, signal)
  const since = now()
  return Promise.resolve(unlessAborted(read, signal)).catch((error: unknown) => {
    if (signal.aborted) noteAbortedWait(signal, since)
    throw error
  })
}
