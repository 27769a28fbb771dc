// Appends of the writer itself.
import { Outcomes } from '../append/receipt.js'
import type { WritingStore } from '../lifecycle/parts.js'

/** Appends for a handler. The queue of the program's appends may be waiting for the handler's own call. */
export async function appendHere(
  { queue, submissions }: WritingStore,
  events: object,
): Promise<void> {
  const outcomes = new Outcomes(await submissions.append(queue.pack(events, {})))
  if (outcomes.failed) throw outcomes.error()
}
