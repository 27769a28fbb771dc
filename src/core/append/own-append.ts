// Appends that the writer makes itself, while it handles a call.

import { APPEND_CALL } from '../calls/declared.js'
import type { WriterContext } from '../context.js'
import { KeepAlive } from '../loop/alive.js'
import { Outcomes } from './receipt.js'

/** Appends on behalf of a call handler. It bypasses the append queue, which may be waiting for that very call. */
export async function appendAsWriter(
  { queue, writer }: WriterContext,
  events: object,
): Promise<void> {
  // A pending submission does not keep the process alive, because submissions usually come from other processes.
  const alive = new KeepAlive()
  const appending = writer.call(APPEND_CALL, await queue.pack(events, {}))
  alive.set(true)
  const outcomes = new Outcomes(await appending.finally(() => alive.set(false)))
  if (outcomes.failed) throw outcomes.error()
}
