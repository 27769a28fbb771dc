// Reads events by their positions.

import type { Checkpoint, RecordedEvent } from '../../types/index.js'
import { eventRequest } from './event-request.js'
import { PlainReading } from './reading.js'
import type { Session } from './session.js'
import { readEvent } from './single-events.js'
import { allSpec, positionsSpec } from './spec.js'

/**
 * A server of an older release can read only ranges of positions. Positions at most this far apart share a range,
 * because reading a few extra events costs less than another request.
 */
const MAX_STEP = 4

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
  const specs = session.native.lacksPositionReads
    ? rangesOf(sorted).map((range) => () => allSpec(range, undefined))
    : [() => positionsSpec(sorted)]
  const reads = specs.map((spec) =>
    new PlainReading(eventRequest(session, { decrypt }, spec)).toArray(),
  )
  const found = new Map((await Promise.all(reads)).flat().map((event) => [event.position, event]))
  return positions.map((position) => found.get(position))
}

function rangesOf(sorted: readonly number[]): { from: number; asOf: number }[] {
  const ranges: { from: number; asOf: number }[] = []
  for (const position of sorted) {
    const last = ranges.at(-1)
    if (last !== undefined && position - last.asOf <= MAX_STEP) last.asOf = position
    else ranges.push({ from: position, asOf: position })
  }
  return ranges
}

/** Returns the checkpoint of the event at a position. A hidden event has none, so then it returns the position. */
export async function checkpointAt(
  session: Session,
  position: number,
): Promise<Checkpoint | number> {
  return (await readEvents(session, [position], false))[0]?.checkpoint ?? position
}
