// Attaches data keys to encrypted events before a program sees them, because `payload` cannot wait for the vault.

import type { RecordedEvent } from '../../types/index.js'
import type { DataKey, DataKeys } from '../codec/envelope.js'
import { WITHHELD } from './encrypted.js'
import { setKeyOfEvent } from './event.js'

/** Attaches each event's data key. Returns a promise only if some keys must be fetched from the vault. */
export function attachKeys(
  keys: DataKeys,
  events: readonly RecordedEvent[],
): Promise<void> | undefined {
  let waiting: Map<string, RecordedEvent[]> | undefined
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

/** Makes encrypted events appear erased. */
export function withholdKeys(events: readonly RecordedEvent[]): undefined {
  for (const event of events) if (event.subject !== undefined) setKeyOfEvent(event, WITHHELD)
}
