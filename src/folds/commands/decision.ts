// Turns the result of `decide` into the events of an append.

import { withFields } from '../../core/append/event-packer.js'
import { describe, isRecord } from '../../core/errors/describe.js'
import { invalidArgument } from '../../core/errors/errors.js'

/**
 * Validates what `decide` returned, and converts it to an array. With an `entity`, every event is assigned to that
 * entity.
 */
export function eventsOfDecision(
  decision: unknown,
  entity: string | undefined,
): readonly unknown[] {
  if (decision === undefined) return []
  const events: readonly unknown[] = Array.isArray(decision) ? decision : [decision]
  for (const event of events) {
    if (typeof event === 'object' && event !== null) continue
    throw invalidArgument(
      'decide',
      `returned ${describe(event)} in place of an event: return undefined or an empty array to append nothing`,
    )
  }
  if (entity === undefined) return events
  return events.map((event, index) => {
    // Anything else is left for the append to reject.
    if (!isRecord(event)) return event
    const given = (event as { readonly entity?: unknown }).entity
    // A fast path: adding a member after spreading takes ten times as long.
    if (!('entity' in event) && Object.getPrototypeOf(event) === Object.prototype)
      return { entity, ...event }
    if (given === undefined || given === entity) return withFields(event, { entity })
    throw invalidArgument(
      `events[${index}].entity`,
      `is not '${entity}', the entity that the command loaded: leave it out, or decide over a query`,
    )
  })
}
