// Combines the `latest()` calls that a client makes in one tick into one request, because a request costs far more than
// an event.

import type { RecordedEvent } from '../../types/index.js'
import { hasCode } from '../errors/errors.js'
import { TickGroups } from '../loop/tick-groups.js'
import { Cursor } from './cursor.js'
import { asStored } from './event.js'
import { eventRequest } from './event-request.js'
import type { Session } from './session.js'
import { latestSpec } from './spec.js'

/** The most entities that a server looks up inline, without using its thread pool. */
const MAX_ENTITIES = 128

type Latest = RecordedEvent | undefined
type ReadAlone = (session: Session, entity: string, isCurrent: boolean) => Promise<Latest>
type Settle = (result: Latest | Promise<Latest>) => void

type Caller = readonly [entity: string, settle: Settle]

/** The store's own reads are not grouped with those that catch up, so that they do not depend on the journal. */
const GROUPS = {
  current: new WeakMap<Session, TickGroups<Caller>>(),
  other: new WeakMap<Session, TickGroups<Caller>>(),
}

export function groupedLatest(
  session: Session,
  entity: string,
  isCurrent: boolean,
  alone: ReadAlone,
): Promise<Latest> {
  session.refuseIfClosed()
  const groupsOf = isCurrent ? GROUPS.current : GROUPS.other
  let groups = groupsOf.get(session)
  if (groups === undefined) {
    groups = new TickGroups(
      MAX_ENTITIES,
      (callers) => void readGroup(session, callers, isCurrent, alone),
    )
    groupsOf.set(session, groups)
  }
  if (groups.goesAlone()) return alone(session, entity, isCurrent)
  return new Promise((resolve) => groups.add([entity, resolve]))
}

async function readGroup(
  session: Session,
  callers: readonly Caller[],
  isCurrent: boolean,
  alone: ReadAlone,
): Promise<void> {
  const readAlone = async (entity: string): Promise<Latest> => alone(session, entity, isCurrent)
  const group = new Map<string, Settle[]>()
  for (const [entity, settle] of callers) {
    // The request separates names with NUL, so such a name is read alone.
    if (entity.includes('\0')) settle(readAlone(entity))
    else if (group.get(entity)?.push(settle) === undefined) group.set(entity, [settle])
  }
  if (group.size === 0) return
  const entities = [...group.keys()]
  const cursor = new Cursor(eventRequest(session, { isCurrent }, () => latestSpec(entities)))
  let rest: (entity: string) => Latest | Promise<Latest> = () => undefined
  try {
    for (let events = await cursor.pull(); events !== undefined; events = await cursor.pull()) {
      for (const event of events) {
        const { entity } = event
        // Each caller gets an event of its own, because it may change or transfer the payload.
        for (const settle of group.get(entity) ?? []) settle(asStored(event))
        group.delete(entity)
      }
    }
  } catch (error) {
    // The error may concern only one name or event, or the connection may have been lost between batches. So each
    // remaining entity is retried separately, unless the error applies to all of them.
    const hasTimedOut = group.size === entities.length && hasCode(error, 'ERR_UNREACHABLE')
    const appliesToAll =
      hasTimedOut || hasCode(error, 'ERR_CHECKPOINT_DIVERGED') || hasCode(error, 'ERR_JOURNAL')
    rest = appliesToAll ? () => Promise.reject(error) : readAlone
  }
  for (const [entity, settles] of group) for (const settle of settles) settle(rest(entity))
}
