// Sends leased events together with their grants, which saves a connected receiver a round trip. They travel as the batches
// that a read would return, so the receiver decodes and decrypts them as it does any others.

import type { WriterContext } from '../../core/context.js'
import { isLast } from '../../core/read/batch.js'
import { readEvents } from '../../core/read/by-position.js'
import { decodeEvents } from '../../core/read/event.js'
import type { Session } from '../../core/read/session.js'
import { asSelfContained, positionsSpec } from '../../core/read/spec.js'
import type { RecordedEvent } from '../../types/index.js'
import type { Grant, ReceiveReply, ReceiveRequest } from './calls.js'

/**
 * A lease is not renewed until its reply has arrived, so the reply must be small enough for a connection of this speed. A
 * worker that leases ahead can risk more, because after an expiry it gets those events singly, with no attempt used.
 */
const BYTES_PER_MS = { plain: 16, ahead: 128 } as const
const MAX_BYTES = 512 << 10
/** The engine reads only a short list of positions without its thread pool. */
const READ_POSITIONS = 128

/** Returns the positions of all leased events, in the order of the grants. */
function positionsOf(grants: readonly Grant[]): number[] {
  const positions: number[] = []
  for (const grant of grants) {
    positions.push(grant[0])
    if (grant[5] !== undefined) positions.push(...grant[5])
  }
  return positions
}

/** The writer's side. It adds as many events as it can read without waiting. */
export function withEvents(
  { session }: WriterContext,
  { ahead }: ReceiveRequest,
  received: ReceiveReply,
): ReceiveReply {
  const positions = positionsOf(received.grants).sort((a, b) => a - b)
  const events: Uint8Array[] = []
  let room = Math.min(received.leaseMs * BYTES_PER_MS[ahead ? 'ahead' : 'plain'], MAX_BYTES)
  for (let at = 0; at < positions.length; at += READ_POSITIONS) {
    const batch = readNow(session, positions.slice(at, at + READ_POSITIONS))
    if (batch === undefined || batch.length > room) break
    room -= batch.length
    events.push(batch)
  }
  return { ...received, events }
}

function readNow({ addon, answer }: Session, positions: readonly number[]): Uint8Array | undefined {
  try {
    const length = addon.readNow(asSelfContained(positionsSpec(positions)), answer)
    const batch = length < 0 ? undefined : answer.slice(0, length)
    if (batch === undefined || !isLast(batch)) addon.begun().cancel()
    return batch
  } catch {
    // The receiver's own read reports the error.
    return undefined
  }
}

/** The receiver's side. Returns the leased events by position, and reads those that were not sent. Hidden ones are missing. */
export async function eventsOf(
  session: Session,
  { grants, events: batches = [] }: ReceiveReply,
): Promise<Map<number, RecordedEvent>> {
  const events = new Map<number, RecordedEvent>()
  for (const bytes of batches) {
    const batch = decodeEvents(bytes, session.source)
    for (const event of batch.items(0, batch.count)) events.set(event.position, event)
  }
  const missing = positionsOf(grants).filter((position) => !events.has(position))
  const { hook } = session
  const [others] = await Promise.all([
    readEvents(session, missing),
    hook?.hasKeys && events.size > 0 ? hook.attachKeys([...events.values()]) : undefined,
  ])
  for (const event of others) if (event !== undefined) events.set(event.position, event)
  return events
}
