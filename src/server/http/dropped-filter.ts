// A PUT replaces a consumer's whole definition, so one that is meant to change only an option also drops its filter.
import { describe } from '../../base/describe.js'
import { warn } from '../../base/warnings.js'
import type { Store } from '../../store.js'

/** Whether a consumer exists, and does not match all events. */
export async function hasFilter(store: Store, name: string): Promise<boolean> {
  // The PUT itself reports what is wrong with the name or the consumer.
  const info = await store.consumers.get(name).catch(() => undefined)
  return info?.filters.every((filter) => Object.keys(filter).length > 0) ?? false
}

export function warnOfDroppedFilter(name: string): void {
  warn(
    'TETRALOG_FILTER_DROPPED',
    `A PUT without match has removed the filter of the consumer ${describe(name)}, whose workers now receive every event. Repeat the PUT with its match, which is {} if you mean all events.`,
  )
}
