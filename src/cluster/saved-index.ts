// What the state log of a copy says of its position in the journal.
import type { StateLog } from '../log/state/state-log.js'
import { type AppliedIndex, appliedIndexIn } from './chain.js'

/** Returns the applied index that was saved last, or undefined if the store is no node. The log may have come further. */
export async function savedIndexIn(state: StateLog): Promise<AppliedIndex | undefined> {
  const value = await state.get('node', 'place')
  return value && appliedIndexIn(value)
}

/** Whether a node can go on from its saved applied index. It cannot if damage has taken values or events that other nodes have. */
export async function canResume(state: StateLog): Promise<boolean> {
  return (await state.get('node', 'complete')) !== undefined
}
