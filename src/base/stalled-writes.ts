// Remembers the abort reasons that have ended a long wait for a write, so that a consumer can tell a handler whose
// timeout was spent in the store from one that spent it elsewhere.
import { now } from './platform.js'

/** A shorter wait is normal work. A handler may simply have been late, or have made too many calls. */
const STALLED_MS = 100

const reasons = new WeakSet<object>()

/** Call this when a signal ends a wait for the store to write, which began at `since` on the clock of `now()`. */
export function noteAbortedWrite({ reason }: AbortSignal, since: number): void {
  if (Object(reason) === reason && now() - since >= STALLED_MS) reasons.add(reason)
}

export const hasEndedStalledWrite = (reason: object): boolean => reasons.has(reason)
