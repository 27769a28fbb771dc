// What an open store remembers of the events that it has received from pull consumers, until they are done.

import { randomUUID } from '../../../base/platform.js'
import { ReceivedEvents } from '../../../base/received-events.js'
import type { StoreContext } from '../../../log/context.js'

export interface Reception {
  /** Undefined if the event was sent to another process, which may settle it through another server. */
  readonly lease: number | undefined
  readonly worker: string | undefined
  readonly erasedUpTo: number | undefined
  /** The count of `allUses`, or undefined if the event was sent to another process. */
  readonly uses: number | undefined
}

class Receptions extends ReceivedEvents<Reception> {
  /** The default for the option `worker` of `receive()`: each open store counts as one worker. */
  readonly worker: string = randomUUID()
}

const all = new WeakMap<StoreContext, Receptions>()

export function receptionsOf(context: StoreContext): Receptions {
  if (!all.has(context)) all.set(context, new Receptions())
  return all.get(context) as Receptions
}
