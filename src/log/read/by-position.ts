// Reads events by their positions.

import type { Checkpoint, RecordedEvent } from '../../types/index.js'
import { eventRequest } from './event-request.js'
import { PlainReading } from './reading.js'
import type { Session } from './session.js'
import { readEvent } from './single-events.js'
import { positionsSpec } from './spec.js'

/** Returns the event at each position, or undefined for a hidden one. With `decrypt: false`, no vault is needed. */
export async function readEvents(
  session: Session,
  positions: readonly number[],
  decrypt?: false,
): Promise<(RecordedEvent | undefined)[]> {
  if (positions.length === 0) return []
  if (!session.isRemote && (decrypt !== false || session.keys === undefined))
    return Promise.all(positions.map((position) => readEvent(session, position)))
  const sorted = [...new Set(positions)].sort((a, b) => a - b)
  const request = eventRequest(session, { decrypt }, () => positionsSpec(sorted))
  const events = await new PlainReading(request).toArray()
  const found = new Map(events.map((event) => [event.position, event]))
  return positions.map((position) => found.get(position))
}

/** Returns the checkpoint of the event at a position. A hidden event has none, so then it returns the position. */
export async function checkpointAt(
  session: Session,
  position: number,
): Promise<Checkpoint | number> {
  return (await readEvents(session, [position], false))[0]?.checkpoint ?? position
}
