// A key is a consumer's unit of ordering. Depending on the option `order`, it is an entity, a scope, the whole log or a
// single event. The events of one key are handled one after another, and different keys are independent.
//
// A key is normally in the window (`schedule.ts`), and exists only in memory. If it fails or is slow, it becomes a
// waiting key (`waiting-keys.ts`), and gets a `KeyRecord` that is saved in the state log.

import type { CheckedFilter } from '../../core/read/checked-filter.js'
import { countMissed } from '../../core/read/missed.js'
import { admits } from '../../core/read/patterns.js'
import { LogQuery } from '../../core/read/query.js'
import type { Session } from '../../core/read/session.js'
import { withoutSystemEvents } from '../../core/read/system-events.js'
import type { Window } from '../../core/read/window.js'
import { GROUP_PREFIX } from '../../core/system-events.js'
import type { EventType, RecordedEvent } from '../../types/index.js'
import type { EventSelection, Order } from '../options.js'

/** An event as the schedule sees it. It is the whole event for a handler, and only its position for a pull consumer. */
export interface Positioned {
  readonly position: number
}

/** An event in memory. */
export interface HeldEvent {
  readonly event: Positioned
  /** Whether it holds back the checkpoint. That ends when it is finished, or when its key becomes a waiting key. */
  isOpen: boolean
}

/**
 * Before the position `before`, only the events at `positions` are unfinished. The key's other events there were
 * handled under earlier filters. See `ownership/backfill.ts`.
 */
export interface Backfill {
  readonly positions: readonly number[]
  readonly before: number
}

/** Why an event waits, without personal data, and since when. It is saved, so these names must not change. */
export interface StoreWait {
  readonly reason: string
  readonly since: number
  /** Set once the success of another waiting event has made this one due. */
  readonly wasWoken?: true
}

/** What the state log holds for a waiting key. It is stored as JSON, so a change needs a step in `upgrades.ts`. */
export interface KeyRecord {
  /** The position of the key's first unfinished event, or a lower bound for it. */
  readonly position: number
  /** The earliest time of the next attempt. */
  readonly dueAt: number
  /** Set if the handler chose `dueAt`, with `RetryLater`. */
  readonly isDeferred?: true | undefined
  /** Set while the key waits for an error of the store's own to pass. */
  readonly wait?: StoreWait | undefined
  /** When the key was parked. A parked key is never due. */
  readonly parkedAt?: number | undefined
  /** The number of failed attempts at the key's next event. */
  readonly attempts: number
  /** How many of them count towards the option `attempts`. See `Cause` in `run/retries.ts`. */
  readonly counted: number
  readonly failedAt?: number | undefined
  /** The message of the last failure, or ''. */
  readonly error: string
  /** What can be said of that error without personal data. It is set if the store has encryption. */
  readonly errorSummary?: string | undefined
  /** Set if the last failure was the expiry of a lease, so the event may have crashed its worker. */
  readonly isExpiry?: true | undefined
  /** Set if `error` is the store's own message, and so quotes no data. */
  readonly isOwnMessage?: true | undefined
  /** The deletion epoch at which the failed event was read. If its entity has changed since, `error` is erased. */
  readonly errorEpoch?: number | undefined
  /** How many events the consumer had handled successfully when this one first failed. */
  readonly successes?: number | undefined
  /** The same count, but only of events that succeeded at their first attempt. */
  readonly firstSuccesses?: number | undefined
  /**
   * Whether no other event succeeded while this one was failing, so that the cause may have been an undetected outage.
   * If such a key is parked, the consumer's next success unparks it, once.
   */
  readonly isAlone?: boolean | undefined
  /** Set once the key was unparked because of `isAlone`, so that this does not happen again for the same event. */
  readonly hadSecondChance?: boolean | undefined
  /** The last position that the handler appended for this event before it threw. See `handler/step-appends.ts`. */
  readonly failedUpTo?: number | undefined
  readonly backfill?: Backfill | undefined
  /** Its later events that are finished already, because they had another key or filter in an earlier run. */
  readonly finished?: readonly number[] | undefined
}

/** Whether one of a key's events from `record.position` on has yet to be handled. */
export function isUnfinished({ backfill, finished }: KeyRecord, position: number): boolean {
  if (finished?.includes(position)) return false
  return !backfill || position >= backfill.before || backfill.positions.includes(position)
}

/**
 * Whether a key's next attempt is throttled during an outage. The first two retries are not, because most failures are
 * over by then.
 */
export const isThrottled = ({ attempts, isDeferred }: KeyRecord): boolean =>
  attempts > 2 && !isDeferred

/** Returns the record of a key that continues at a position. It is due immediately, and has all its attempts left. */
export function pendingAt(position: number, previous?: KeyRecord): KeyRecord {
  const failedUpTo = previous?.position === position ? previous.failedUpTo : undefined
  const finished = previous?.finished?.filter((other) => other >= position)
  const record = {
    position,
    dueAt: 0,
    attempts: 0,
    counted: 0,
    error: '',
    ...(failedUpTo !== undefined && { failedUpTo }),
    ...(finished?.length && { finished }),
  }
  const backfill = previous?.backfill
  if (backfill === undefined || position >= backfill.before) return record
  const positions = backfill.positions.filter((other) => other >= position)
  return { ...record, backfill: { ...backfill, positions } }
}

export class Key {
  readonly name: string
  /**
   * A key is `idle` while it waits for its turn, and `running` from `Schedule.take()` until its result is reported. A
   * `released` key is idle too, but goes before all others. A key is `gone` once it is finished or evicted from memory.
   */
  state: 'idle' | 'released' | 'running' | 'gone' = 'idle'
  /** Its unfinished events that are in memory, oldest first. A waiting key may have none here. */
  events: HeldEvent[] = []
  /** When its next event was first delivered, for detecting slow handlers. A failure or a success resets it. */
  startedAt: number | undefined
  /** Whether its handler has run for so long that it no longer counts towards the default `concurrency`. */
  isSlow = false
  /** The due time, if the key is a timer that came from the timer queue. */
  timerDueAt: number | undefined
  /** The deletion epoch at which `events` were read. For those from the log reader, it is set when the key runs. */
  readEpoch: number | undefined
  /** What goes into `KeyRecord.finished` if it leaves the window. */
  finished: number[] | undefined

  /** Set if this is a waiting key, whose events the checkpoint may pass. The two fields below apply only then. */
  record: KeyRecord | undefined
  /**
   * The end of its backlog. The log reader does not keep the events of a waiting key, so those up to this position must
   * be read from the log again.
   */
  backlogEnd = -1
  /** How much of the backlog has been read: its events up to this position are finished or in `events`. */
  loadedTo = -1

  constructor(name: string) {
    this.name = name
  }

  /** The position of its next event, or a lower bound if that is not in memory. */
  get nextPosition(): number {
    return this.events[0]?.event.position ?? this.record?.position ?? -1
  }

  /** The position up to which a waiting key's events are finished, or are counted as missed. */
  get passedTo(): number {
    return this.events.length === 0 ? this.loadedTo : this.nextPosition - 1
  }

  get attempts(): number {
    return this.record?.attempts ?? 0
  }

  get isParked(): boolean {
    return this.record?.parkedAt !== undefined
  }

  /** Moves a parked key past its event, so that this does not count as missed if it expires. Returns the next position. */
  passParked(): number {
    this.loadedTo = Math.max(this.loadedTo, this.nextPosition)
    return this.nextPosition + 1
  }

  /** Drops a waiting key's events from memory, so that they are read from the log again. */
  unload(): void {
    this.loadedTo = this.passedTo
    this.events = []
  }
}

/** Returns the name of the key that an event belongs to. */
export function keyOf(order: Order, event: RecordedEvent): string {
  if (order === 'none') return String(event.position)
  return order === 'log' ? '' : event[order]
}

/**
 * Removes the store's own system events from those that match a consumer's filters, unless the filters ask for them.
 * The consumer of a KurrentDB group gets all of them.
 */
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

/** Queries the events of a key. The filters do not apply to a timer, because it stays scheduled when they change. */
export function eventsOfKey(
  session: Session,
  { filters, order, due }: EventSelection,
  key: string,
  window: Window,
): LogQuery<EventType> {
  const end = order === 'none' && { asOf: Number(key) }
  return new LogQuery(session, due ? [{}] : filtersOf(filters, order, key), { ...window, ...end })
}

/** Counts the expired events of a key. Without an order, its one event is known to match, which a purge would hide. */
export const countExpiredOfKey = (
  session: Session,
  { filters, order }: EventSelection,
  key: string,
  range: Pick<Window, 'after' | 'asOf'>,
): Promise<number> =>
  countMissed(session, order === 'none' ? [{}] : filtersOf(filters, order, key), range)
