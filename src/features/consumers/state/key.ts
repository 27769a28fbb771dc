// A key is the unit of ordering in a consumer: an entity, a scope, the whole log, or a single event. Its events are handled one
// after the other.

import { GROUP_PREFIX } from '../../../base/system-events.js'
import type { CheckedFilter } from '../../../log/read/filter.js'
import { admits } from '../../../log/read/patterns.js'
import { LogQuery } from '../../../log/read/query.js'
import type { Session } from '../../../log/read/session.js'
import { withoutSystemEvents } from '../../../log/read/system-events.js'
import type { Window } from '../../../log/read/window.js'
import type { EventType, RecordedEvent } from '../../../types/index.js'
import type { Order, Selection } from '../options.js'

/** The schedule holds whole events for a handler, and only their positions for leases. */
export interface Positioned {
  readonly position: number
}

/** An event in memory. The checkpoint cannot pass it while it is open. */
export interface HeldEvent {
  readonly event: Positioned
  isOpen: boolean
}

/** Before the position `before`, only these events of the key are unfinished. The others were handled under other filters. */
export interface Backfill {
  readonly positions: readonly number[]
  readonly before: number
}

/** What the state log holds for a waiting key. Earlier releases read the same JSON, so the names are fixed. */
export interface KeyRecord {
  /** The key has no unfinished event before this position. */
  readonly position: number
  /** The earliest time of the next attempt. */
  readonly dueAt: number
  /** Set if the handler chose `dueAt`, with `RetryLater`. */
  readonly isDeferred?: true | undefined
  readonly parkedAt?: number | undefined
  /** The failed attempts at the next event, and how many of them count towards the limit. */
  readonly attempts: number
  readonly counted: number
  readonly failedAt?: number | undefined
  readonly error: string
  /** Set if the failure was that a lease expired. The event may have crashed its worker. */
  readonly isExpiry?: true | undefined
  /** The deletion epoch at which the failed event was read. */
  readonly errorEpoch?: number | undefined
  /** How many events the consumer had handled successfully when this one first failed. */
  readonly successes?: number | undefined
  /** The same for events that succeeded at their first attempt. */
  readonly firstSuccesses?: number | undefined
  /** Whether nothing else succeeded while it failed. If it is parked, the next success gives it a second chance. */
  readonly isAlone?: boolean | undefined
  readonly hadSecondChance?: boolean | undefined
  readonly backfill?: Backfill | undefined
}

/** Whether an outage delays the next attempt. The first two retries are exempt, because most failures pass by then. */
export const isThrottled = ({ attempts, isDeferred }: KeyRecord): boolean =>
  attempts > 2 && !isDeferred

/** Returns the record of a key that continues at a position, with all its attempts left. */
export function pendingAt(position: number, previous?: KeyRecord): KeyRecord {
  const record = { position, dueAt: 0, attempts: 0, counted: 0, error: '' }
  const backfill = previous?.backfill
  if (backfill === undefined || position >= backfill.before) return record
  const positions = backfill.positions.filter((other) => other >= position)
  return { ...record, backfill: { ...backfill, positions } }
}

export class Key {
  readonly name: string
  /** A `released` key is idle too, but goes before all others. A key is `gone` once it is finished or evicted from memory. */
  state: 'idle' | 'released' | 'running' | 'gone' = 'idle'
  /** Its events in memory, the next one first. */
  events: HeldEvent[] = []
  /** When its next event was first delivered. */
  startedAt: number | undefined
  /** Whether its handler has run for so long that it does not count towards `concurrency`. */
  isSlow = false
  /** The due time of a timer that has not failed. */
  timerDueAt: number | undefined
  /** The deletion epoch at which `events` were read, unless they came straight from the log. */
  readEpoch: number | undefined

  /** Set while the key is waiting, which lets the checkpoint pass its events. The fields below apply only then. */
  record: KeyRecord | undefined
  /** The checkpoint has passed no event of this key after this position. */
  lastPassed = -1
  /** Its events up to this position are finished or in `events`. */
  readTo = -1

  constructor(name: string) {
    this.name = name
  }

  /** The position of its next event, or a lower bound if that is not in memory. */
  get nextPosition(): number {
    return this.events[0]?.event.position ?? this.record?.position ?? -1
  }

  get attempts(): number {
    return this.record?.attempts ?? 0
  }

  get isParked(): boolean {
    return this.record?.parkedAt !== undefined
  }
}

export function keyOf(order: Order, event: RecordedEvent): string {
  if (order === 'none') return String(event.position)
  return order === 'log' ? '' : event[order]
}

/** Takes events that match a consumer's filters, and returns those that are delivered. */
export const deliverable = (
  name: string,
  filters: readonly CheckedFilter[],
  events: readonly RecordedEvent[],
): readonly RecordedEvent[] =>
  name.startsWith(GROUP_PREFIX) ? events : withoutSystemEvents(events, filters)

/** Narrows filters to the events of a key. */
export function filtersOf(
  filters: readonly CheckedFilter[],
  order: Order,
  key: string,
): readonly CheckedFilter[] {
  if (order === 'log' || order === 'none') return filters
  return filters
    .filter((filter) => admits(filter, order, key))
    .map((filter) => ({ ...filter, [order]: [{ exact: key }] }))
}

/** Queries the events of a key. A timer stays scheduled when the filters change, so they do not apply to it. */
export function eventsOfKey(
  session: Session,
  { filters, order, due }: Selection,
  key: string,
  window: Window,
): LogQuery<EventType> {
  const end = order === 'none' && { asOf: Number(key) }
  return new LogQuery(session, due ? [{}] : filtersOf(filters, order, key), { ...window, ...end })
}
