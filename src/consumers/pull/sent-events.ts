// Sends leased events together with their grants, which saves a connected receiver a round trip. They travel as the batch
// that a read would return, so the receiver decodes and decrypts them as it does any others.

import type { WriterContext } from '../../core/context.js'
import { isLast } from '../../core/read/batch.js'
import { readEvents } from '../../core/read/by-position.js'
import { decodeEvents } from '../../core/read/event.js'
import type { Session } from '../../core/read/session.js'
import { asSelfContained, positionsSpec } from '../../core/read/spec.js'
import type { RecordedEvent } from '../../types/index.js'
import type { Grant, ReceiveReply } from './calls.js'

/** A lease is not renewed until its reply has arrived. So the reply must be small enough for a connection of this speed. */
const SLOW_BYTES_PER_MS = 16

/** Returns the positions of all leased events, in the order of the grants. */
export function positionsOf(grants: readonly Grant[]): number[] {
  const positions: number[] = []
  for (const grant of grants) {
    positions.push(grant[0])
    if (grant[5] !== undefined) positions.push(...grant[5])
  }
  return positions
}

/** The writer's side. It adds as many events as one read returns without waiting, which also bounds the reply's size. */
export function withEvents({ session }: WriterContext, received: ReceiveReply): ReceiveReply {
  if (received.grants.length === 0) return received
  try {
    const { addon, answer } = session
    const spec = positionsSpec(positionsOf(received.grants).sort((a, b) => a - b))
    const length = addon.readNow(asSelfContained(spec), answer)
    const events = length < 0 ? undefined : answer.slice(0, length)
    if (events === undefined || !isLast(events)) addon.begun().cancel()
    return length > received.leaseMs * SLOW_BYTES_PER_MS ? received : { ...received, events }
  } catch {
    // The receiver's own read reports the error.
    return received
  }
}

/** The receiver's side. Returns the leased events by position, and reads those that were not sent. Hidden ones are missing. */
export async function eventsOf(
  session: Session,
  { grants, events: bytes }: ReceiveReply,
): Promise<Map<number, RecordedEvent>> {
  const batch = bytes && decodeEvents(bytes, session.source)
  const sent = batch?.items(0, batch.count) ?? []
  const events = new Map<number, RecordedEvent>()
  for (const event of sent) events.set(event.position, event)
  const missing = batch?.last ? [] : positionsOf(grants).filter((one) => !events.has(one))
  const { hook } = session
  const [others] = await Promise.all([
    readEvents(session, missing),
    hook?.hasKeys && sent.length > 0 ? hook.attachKeys(sent) : undefined,
  ])
  for (const event of others) if (event !== undefined) events.set(event.position, event)
  return events
}
