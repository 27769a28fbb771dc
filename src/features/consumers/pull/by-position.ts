// Reads events by their positions.

import { eventRequest } from '../../../log/read/event-request.js'
import { PlainReading } from '../../../log/read/reading.js'
import type { Session } from '../../../log/read/session.js'
import { readEvent } from '../../../log/read/single-events.js'
import { allSpec } from '../../../log/read/spec.js'
import type { RecordedEvent } from '../../../types/index.js'

/** From a server, a few unwanted events cost less than another call. */
const MAX_STEP = 4

/** Returns undefined for an event that is deleted. */
export async function readEvents(
  session: Session,
  positions: readonly number[],
): Promise<(RecordedEvent | undefined)[]> {
  if (!session.isRemote)
    return Promise.all(positions.map((position) => readEvent(session, position)))
  const ranges: { from: number; asOf: number }[] = []
  for (const position of positions.toSorted((a, b) => a - b)) {
    const last = ranges.at(-1)
    if (last !== undefined && position - last.asOf <= MAX_STEP) last.asOf = position
    else ranges.push({ from: position, asOf: position })
  }
  const reads = ranges.map((range) =>
    new PlainReading(eventRequest(session, {}, (limit) => allSpec(range, limit))).toArray(),
  )
  const found = new Map((await Promise.all(reads)).flat().map((event) => [event.position, event]))
  return positions.map((position) => found.get(position))
}
