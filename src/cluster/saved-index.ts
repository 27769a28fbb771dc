// Reads a copy's position in the journal from its state log.
import type { StateLog } from '../core/state/state-log.js'
import { type AppliedIndex, appliedIndexIn } from './chain.js'

/** Returns the saved applied index, or undefined if the store is not a node. The log may be ahead of it. */
export async function savedIndexIn(state: StateLog): Promise<AppliedIndex | undefined> {
  const value = await state.get('node', 'place')
  return value && appliedIndexIn(value)
}

/**
 * Returns whether a node can resume from its saved applied index. It cannot after losing values or events to damage.
 */
export async function canResume(state: StateLog): Promise<boolean> {
  return (await state.get('node', 'complete')) !== undefined
}
