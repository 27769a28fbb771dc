// Attaches data keys to encrypted events before a program sees them, because `payload` cannot wait for the vault.

import { hasTag, setKeyOfEvent } from '../../core/read/event.js'
import type { RecordedEvent } from '../../types/index.js'
import type { DataKey, DataKeys } from '../codec/envelope.js'
import { ERASURE_TAG } from '../codec/index-tags.js'
import { WITHHELD } from './payloads.js'

/**
 * A batch of this many events indicates a long read. One catch-up with the vault then costs less than checking the tags
 * of all remaining events.
 */
const LONG_READ = 256

/** Tells the key cache if the events record an erasure that it may not know of, and returns whether they do. */
function noticeErasures(keys: DataKeys, events: readonly RecordedEvent[]): boolean {
  const { checkedUpTo } = keys
  let newest = checkedUpTo
  for (const event of events)
    if (event.position > newest && hasTag(event, ERASURE_TAG)) newest = event.position
  if (newest > checkedUpTo) keys.expectErasure(newest)
  else if (events.length >= LONG_READ && (events[0] as RecordedEvent).position > checkedUpTo)
    keys.checkAhead()
  return newest > checkedUpTo
}

/**
 * Attaches each event's data key, after dropping the keys whose erasure the events record. Returns a promise only if it
 * has to ask the vault.
 */
export function attachKeys(
  keys: DataKeys,
  events: readonly RecordedEvent[],
): Promise<void> | undefined {
  // Even a fetch of no keys catches up with the vault.
  let waiting = noticeErasures(keys, events) ? new Map<string, RecordedEvent[]>() : undefined
  for (const event of events) {
    const { subject } = event
    if (subject === undefined) continue
    const key = keys.cached(subject)
    if (key !== undefined) setKeyOfEvent(event, key)
    else {
      waiting ??= new Map()
      if (waiting.get(subject)?.push(event) === undefined) waiting.set(subject, [event])
    }
  }
  return waiting && fetchAndAttach(keys, waiting)
}

async function fetchAndAttach(
  keys: DataKeys,
  waiting: Map<string, RecordedEvent[]>,
): Promise<void> {
  const fetched: DataKey[] = await keys.fetch([...waiting.keys()])
  for (const key of fetched) {
    for (const event of waiting.get(key.subject) ?? []) setKeyOfEvent(event, key)
  }
}

/**
 * Makes encrypted events appear erased, for a read that does not decrypt. This never waits for the vault. If the events
 * record an erasure, the next read that needs a key waits instead.
 */
export function withholdKeys(
  keys: DataKeys | undefined,
  events: readonly RecordedEvent[],
): undefined {
  if (keys !== undefined) noticeErasures(keys, events)
  for (const event of events) if (event.subject !== undefined) setKeyOfEvent(event, WITHHELD)
}
