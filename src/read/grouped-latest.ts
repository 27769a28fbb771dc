// The calls of `latest()` that a client makes in one tick. They travel as one list, because a call costs far more than an event.
import { hasCode } from '../engine/errors.js'
import { nextTick } from '../platform.js'
import type { RecordedEvent } from '../types.js'
import { eventRequest } from './event-request.js'
import { Cursor } from './reading.js'
import type { Session } from './session.js'
import { latestSpec } from './spec.js'

/** The longest list that a server answers without another thread. */
const MOST_ENTITIES = 128

type Latest = RecordedEvent | undefined
type ReadAlone = (session: Session, entity: string) => Promise<Latest>
type Settle = (result: Latest | Promise<Latest>) => void

/** The callers of the present tick, after the first one. */
const groups = new WeakMap<Session, Map<string, Settle>>()

export function groupedLatest(session: Session, entity: string, alone: ReadAlone): Promise<Latest> {
  session.refuseIfClosed()
  const group = groups.get(session)
  // The first call of a tick waits for nothing, so a lone one is as fast as without groups.
  if (group === undefined) {
    groups.set(session, new Map())
    nextTick(() => flush(session, alone))
    return alone(session, entity)
  }
  // Each caller gets an event of its own, and a NUL would split the name.
  if (group.has(entity) || entity.includes('\0')) return alone(session, entity)
  return new Promise((resolve) => {
    if (group.set(entity, resolve).size < MOST_ENTITIES) return
    groups.set(session, new Map())
    void readGroup(session, group, alone)
  })
}

function flush(session: Session, alone: ReadAlone): void {
  const group = groups.get(session)
  groups.delete(session)
  if (group?.size) void readGroup(session, group, alone)
}

async function readGroup(
  session: Session,
  group: Map<string, Settle>,
  alone: ReadAlone,
): Promise<void> {
  const entities = [...group.keys()]
  const cursor = new Cursor(eventRequest(session, {}, () => latestSpec(entities)))
  let rest: (entity: string) => Latest | Promise<Latest> = () => undefined
  try {
    for (let events = await cursor.pull(); events !== undefined; events = await cursor.pull()) {
      for (const event of events) {
        const { entity } = event
        group.get(entity)?.(event)
        group.delete(entity)
      }
    }
  } catch (error) {
    // One name or one event may be at fault, or the connection was lost between two batches.
    const hasTimedOut = group.size === entities.length && hasCode(error, 'ERR_UNREACHABLE')
    const isOfAll = hasTimedOut || hasCode(error, 'ERR_CHECKPOINT_DIVERGED')
    rest = async (entity) => (isOfAll ? Promise.reject(error) : alone(session, entity))
  }
  for (const [entity, settle] of group) settle(rest(entity))
}
