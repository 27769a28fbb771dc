// Warns if a retention rule can expire events before their timers are due.

import { warn } from '../../base/warnings.js'
import type { StoreContext } from '../../log/context.js'
import { Listing } from '../../log/read/listing.js'
import { mayOverlap } from '../../log/read/patterns.js'
import { type CheckedRule, ruleRecords } from '../../log/state/rule-records.js'
import type { EventSelection } from './options.js'
import { listRecords, nullIfLost } from './state/records.js'

type TimedSelection = Pick<EventSelection, 'filters' | 'due'>

/** For a consumer that is starting, warns about each retention rule that can expire an event before it is due. */
export async function warnOfRules(
  { session, state }: StoreContext,
  consumer: string,
  selection: TimedSelection,
): Promise<void> {
  if (selection.due === undefined) return
  // If the rules were lost to damage, they expire nothing.
  const list = new Listing('retention rules', () => ruleRecords(session, state).list())
  for (const rule of (await list.toArray().catch(nullIfLost)) ?? [])
    warnIfTimersExpire(consumer, selection, rule)
}

/** For a new retention rule, warns about each consumer whose events it can expire before they are due. */
export async function warnOfTimers({ state }: StoreContext, rule: CheckedRule): Promise<void> {
  for await (const [name, record] of listRecords(state)) warnIfTimersExpire(name, record, rule)
}

function warnIfTimersExpire(
  consumer: string,
  { filters, due }: TimedSelection,
  { name, match, maxAgeMs, maxCount }: CheckedRule,
): void {
  if (due === undefined || !mayOverlap(filters, match)) return
  const isKeptLonger =
    due.at[0] === 'occurredAt' && maxAgeMs !== undefined && maxAgeMs > due.afterMs
  if (isKeptLonger && maxCount === undefined) return
  warn(
    'TETRALOG_TIMERS_MAY_EXPIRE',
    `The retention rule '${name}' can expire events before the consumer '${consumer}' is due to handle them. Such timers never fire, and are counted in missed. Exclude these events from the rule, or keep them for longer.`,
  )
}
