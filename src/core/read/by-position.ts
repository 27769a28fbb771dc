// Reads events by their positions.

import type { Checkpoint, Receipt, RecordedEvent } from '../../types/index.js'
import { eventRequest } from './event-request.js'
import { PlainReading } from './reading.js'
import type { Session } from './session.js'
import { readEvent } from './single-events.js'
import { allSpec, positionsSpec } from './spec.js'

/** Returns the event at each position, or undefined for a hidden one. With `decrypt: false`, no vault is needed. */
export async function readEvents(
  session: Session,
  positions: readonly number[],
  decrypt?: false,
): Promise<(RecordedEvent | undefined)[]> {
  if (positions.length === 0) return []
  if (!session.isRemote && (decrypt !== false || !session.hook?.hasKeys))
    return Promise.all(positions.map((position) => readEvent(session, position)))
  const sorted = [...new Set(positions)].sort((a, b) => a - b)
  const request = eventRequest(session, { decrypt }, () => positionsSpec(sorted))
  const events = await new PlainReading(request).toArray()
  const found = new Map(events.map((event) => [event.position, event]))
  return positions.map((position) => found.get(position))
}

/** Like `readEvents()`, for the consecutive events of one append. A limited token may read these too, as far as its limits allow. */
export async function readAppended(
  session: Session,
  { position, count }: Pick<Receipt, 'position' | 'count'>,
  decrypt?: false,
): Promise<(RecordedEvent | undefined)[]> {
  const events = new Array<RecordedEvent | undefined>(count).fill(undefined)
  if (count === 0) return events
  const spec = () => allSpec({ from: position, asOf: position + count - 1 }, undefined)
  for (const event of await new PlainReading(eventRequest(session, { decrypt }, spec)).toArray())
    events[event.position - position] = event
  return events
}

/** Returns the checkpoint of the event at a position. A hidden event has none, so then it returns the position. */
export async function checkpointAt(
  session: Session,
  position: number,
): Promise<Checkpoint | number> {
  return (await readEvents(session, [position], false))[0]?.checkpoint ?? position
}
