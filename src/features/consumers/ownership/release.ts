import { within } from '../../../base/loop/time.js'
import type { StoreContext } from '../../../log/context.js'
import { GET_CONSUMER } from '../calls.js'

const RELEASE_MS = 3000

/**
 * Waits until a remote writer has released the name that this process gave up. The writer handles calls in order, so
 * its reply to any later call proves that.
 */
export async function confirmRelease({ writer, session }: StoreContext): Promise<void> {
  if (writer.isOverRpc && session.health.problem === undefined)
    await within(RELEASE_MS, writer.call(GET_CONSUMER, ''), undefined).catch(() => {})
}
