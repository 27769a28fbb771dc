// Timers and rate limits follow the clock of the store's writer, because a consumer may move between machines.

import { READ_CLOCK } from '../calls.js'
import type { ConsumerState } from '../state/state.js'

/**
 * Returns the time on the writer's clock, and updates `clockOffset`. A connected process or a node asks for it, because its
 * own clock may be wrong.
 */
export async function writerTime(state: ConsumerState): Promise<number> {
  const { access, info, writer, time } = state.context
  if (access.mode !== 'connected' && !info.isNode) return time.now()
  const now = await writer.call(READ_CLOCK, undefined)
  state.clockOffset = now - time.now()
  return now
}
