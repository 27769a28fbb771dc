// The writer's own appends.

import { KeepAlive } from '../base/loop/alive.js'
import { Outcomes } from './append/receipt.js'
import type { WriterContext } from './context.js'

/** Appends for a handler. The queue of the program's appends may be waiting for the handler's own call. */
export async function appendHere(
  { queue, submissions }: WriterContext,
  events: object,
): Promise<void> {
  // Submissions are usually those of other processes, and keep this one alive no more than a socket does.
  const alive = new KeepAlive()
  const appending = submissions.append(await queue.pack(events, {}))
  alive.set(true)
  const outcomes = new Outcomes(await appending.finally(() => alive.set(false)))
  if (outcomes.failed) throw outcomes.error()
}
