// Takes and compares stamps. A stamp holds the counters of everything except new events that can change a state:
// deletions, expiries, corrections, renames and reconnections. While the store's stamp equals that of a cached state,
// only new events can have changed the state. Otherwise outdated.ts has to decide.
import type { StoreContext } from '../../core/context.js'
import { readHead } from '../../core/read/single-events.js'
import { decisionLocks } from '../commands/decision-locks.js'
import type { Stamp } from '../recent-states.js'
import { recentStates } from '../recent-states.js'
import { correctionNow, readCorrection } from './corrections.js'

/** Returns the stamp as of the last read, or of the server's last response. */
export function knownStamp(context: StoreContext, correction: number): Stamp {
  const { session } = context
  const { deletionEpoch, expiries } = session.native
  return { deletionEpoch, expiries, correction, era: recentStates(context).era }
}

/**
 * Returns the current stamp, or undefined if it cannot be read synchronously. Set `isCorrectable` for the state of a
 * named fold over an entity, which is the only kind that a program can correct by saving a snapshot.
 */
export function stampNow(context: StoreContext, isCorrectable: boolean): Stamp | undefined {
  if (!context.session.native.catchUpNow()) return undefined
  const correction = isCorrectable ? correctionNow(context.state) : 0
  return correction === undefined ? undefined : knownStamp(context, correction)
}

/**
 * Returns a stamp that was taken after the command with this ticket was called. The last stamp is reused if it
 * qualifies, so the commands of one tick ask the engine only once.
 */
export function stampSince(context: StoreContext, ticket: number): Stamp | undefined {
  const recent = recentStates(context)
  if (recent.lastStamp === undefined || ticket >= recent.lastStamp.tickets)
    recent.lastStamp = { stamp: stampNow(context, true), tickets: decisionLocks(context).tickets }
  return recent.lastStamp.stamp
}

/**
 * Like `stampNow()`, but asynchronous. A client takes the counters from the server's last response, so it must have
 * received one since the load was called.
 */
export async function readStamp(context: StoreContext, isCorrectable: boolean): Promise<Stamp> {
  const { session, state, access } = context
  if (access.mode !== 'connected') await readHead(session)
  return knownStamp(context, isCorrectable && !access.isLimited ? await readCorrection(state) : 0)
}

export const isSameStamp = (one: Stamp, other: Stamp | undefined): boolean =>
  one.deletionEpoch === other?.deletionEpoch &&
  one.expiries === other.expiries &&
  one.correction === other.correction &&
  one.era === other.era

/** Whether the store knows of no deletion, expiry, rename or reconnection since a stamp. */
export const isUndisturbed = (context: StoreContext, stamp: Stamp): boolean =>
  isSameStamp(stamp, knownStamp(context, stamp.correction))
