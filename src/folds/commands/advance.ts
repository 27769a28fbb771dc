// Applies the events of an append before they are stored, so that a follower can decide on them.

import { perProcess } from '../../core/loop/platform.js'
import { eventRequest } from '../../core/read/event-request.js'
import { PlainReading } from '../../core/read/reading.js'
import { allSpec } from '../../core/read/spec.js'
import { syncResult } from '../../core/validate/options.js'
import type { Fold, Receipt, RecordedEvent } from '../../types/index.js'
import { applyEvent } from '../apply-event.js'
import type { Clone } from '../cloning.js'
import { neededOf } from '../input.js'
import type { RecentState } from '../recent-states.js'
import type { Basis } from './basis.js'
import { PendingEvent } from './pending-events.js'
import type { StateRequest } from './request.js'

/** How many appends with a fact are not applied in advance, after a fold has failed on such a pending event. */
const SKIPPED_APPENDS = 1000

/** For each fold and fact, how many more appends are not applied in advance. Each failed attempt costs a load. */
const skipped = perProcess(() => new WeakMap<object, Map<string, number>>())

function skipNext(fold: object, { fact }: { readonly fact: string }): void {
  skipped.getOrInsertComputed(fold, () => new Map()).set(fact, SKIPPED_APPENDS)
}

function isSkipped(fold: object, events: readonly PendingEvent[]): boolean {
  const counts = skipped.get(fold)
  const fact = counts && events.find(({ fact }) => counts.get(fact))?.fact
  if (fact !== undefined) counts?.set(fact, (counts.get(fact) as number) - 1)
  return fact !== undefined
}

export interface Advance<S> {
  readonly events: readonly PendingEvent[]
  /** The caller's copy of the state after these events. */
  readonly clone: Clone<S>
  /** Another copy, if that state is to be saved. */
  readonly snapshot: RecentState<S> | undefined
}

/**
 * Applies packed events to the fold's own state. Returns undefined if they cannot be applied before they are stored.
 */
export function advance<S>(
  { context, fold, input }: StateRequest<S>,
  { own, offset }: Basis<S>,
  packed: Buffer,
): Advance<S> | undefined {
  if (own === undefined || own.isUncacheable) return undefined
  const events = PendingEvent.allIn(packed, input.key, offset + 1, context)
  if (events === undefined || isSkipped(fold, events) || !own.take()) return undefined
  // Commands are queuing for this entity, so its state is worth caching.
  own.admit()
  const needed = neededOf(input, events)
  const applied = applyPending(fold, own.entry.state, needed)
  for (const event of needed) own.entry.sizes.add(PendingEvent.contentBytes(event))
  const clone = applied && own.copyChanged(applied.state, needed.length)
  if (clone === undefined) own.discard()
  return clone && { events, clone, snapshot: own.snapshotIfDue() }
}

/** Returns undefined if the fold has thrown, or has asked for something that only a stored event has. */
function applyPending<S>(
  fold: Fold<S>,
  before: S,
  events: readonly PendingEvent[],
): { readonly state: S } | undefined {
  let state = before
  for (const event of events) {
    let hasThrown = false
    try {
      const next = syncResult(applyEvent(fold, state, event as unknown as RecordedEvent), 'apply')
      if (next !== undefined) state = next as S
    } catch {
      // If the stored event fails too, its command reports that.
      hasThrown = true
    }
    if (hasThrown || PendingEvent.needsStoredEvent(event)) return void skipNext(fold, event)
  }
  return { state }
}

/**
 * Whether the stored events equal those that were applied in advance. The versions differ if the entity's newest events
 * were deleted, and the payloads differ if a server's schema has changed them. `sent` has the events that a server sent
 * with the receipt.
 */
export function isStoredAsApplied<S>(
  request: StateRequest<S>,
  { events }: Advance<S>,
  receipt: Receipt,
  sent: readonly RecordedEvent[] | undefined,
): boolean | Promise<boolean> {
  const { context, fold } = request
  if (receipt.duplicate || receipt.version !== events[0]?.version) return false
  if (context.access.mode !== 'connected') return true
  if (sent !== undefined) return hasSamePayloads(fold, events, sent)
  // A busy server omits the events. If they cannot be read either, a load reports why.
  const window = { from: receipt.position, asOf: receipt.lastPosition, decrypt: false }
  const spec = () => allSpec(window, undefined)
  return new PlainReading(eventRequest(context.session, window, spec)).toArray().then(
    (stored) => hasSamePayloads(fold, events, stored),
    () => false,
  )
}

function hasSamePayloads(
  fold: object,
  events: readonly PendingEvent[],
  stored: readonly RecordedEvent[],
): boolean {
  if (stored.length !== events.length) return false
  const changed = stored.find(
    (event, nth) => !PendingEvent.hasPayloadOf(events[nth] as PendingEvent, event),
  )
  if (changed?.redacted === false) skipNext(fold, changed)
  return changed === undefined
}
