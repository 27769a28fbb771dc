// Waits until the writer has released the name of a consumer that this process has given up.
import { within } from '../../../base/loop/time.js'
import type { StoreContext } from '../../../log/context.js'
import { GET_CONSUMER } from '../calls.js'

const RELEASE_MS = 3000

/** The writer takes calls in order. So once it has answered a later call, it has released the name. */
export async function confirmRelease({ writer, session }: StoreContext): Promise<void> {
  if (writer.isOverRpc && session.health.problem === undefined)
    await within(RELEASE_MS, writer.call(GET_CONSUMER, ''), undefined).catch(() => {})
}
