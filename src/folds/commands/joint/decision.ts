// What `decide` of a joint command gets, and how its result becomes one append.

import { describe, isRecord } from '../../../core/errors/describe.js'
import { invalidArgument } from '../../../core/errors/errors.js'
import type { MemberBasis } from '../basis.js'
import { eventsOfDecision } from '../decision.js'

export const versionsOf = (members: readonly MemberBasis[]): Record<string, number> =>
  Object.fromEntries(members.map(({ request, basis }) => [request.name, basis.offset]))

/**
 * Returns the events of all members, in the order of the decision's own keys. Each member notes where its events are.
 * `amend` transforms the decision for one member.
 */
export function eventsOfJointDecision(
  decision: unknown,
  members: readonly MemberBasis[],
  amend: ((decision: unknown) => unknown) | undefined,
): readonly unknown[] {
  if (decision === undefined) return []
  if (!isRecord(decision)) throw refusal(describe(decision), members)
  const events: unknown[] = []
  for (const [name, own] of Object.entries(decision)) {
    const member = members.find(({ request }) => request.name === name)
    if (member === undefined) throw refusal(`an object with the key '${name}'`, members)
    member.first = events.length
    for (const event of eventsOfDecision(amend ? amend(own) : own, member.request.input.entity))
      events.push(event)
    member.count = events.length - member.first
  }
  return events
}

function refusal(returned: string, members: readonly MemberBasis[]): Error {
  const example = members.slice(0, 3).map(({ request }) => `${request.name}: events`)
  return invalidArgument(
    'decide',
    `returned ${returned}: return the events under the names of their entities, as in { ${example.join(', ')} }, or undefined to append nothing`,
  )
}
