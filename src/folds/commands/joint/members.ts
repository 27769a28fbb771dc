// A joint command decides on several entities, its members. Each member is a request of its own, so the steps that find
// and keep the state of one entity serve it unchanged.

import type { StoreContext } from '../../../core/context.js'
import { describe, isRecord } from '../../../core/errors/describe.js'
import { invalidArgument } from '../../../core/errors/errors.js'
import { entityName } from '../../../core/validate/entity-name.js'
import type { Fold, Receipt } from '../../../types/index.js'
import { checkFold } from '../../fold.js'
import { EntityInput } from '../../input.js'
import type { CommandOutcome, JointMember } from '../request.js'

/** Each entity has a lock, which another process may have to request with a call of its own. */
const MAX_ENTITIES = 1000

/** Whether the arguments of `execute()` are entities by name and `decide`, rather than a fold and its input. */
export const isJointCall = ([first, second]: readonly unknown[]): boolean =>
  typeof second === 'function' &&
  (isRecord(first) || Array.isArray(first)) &&
  typeof Object(first).apply !== 'function'

/** Validates the first argument of a joint command. The result is not empty. */
export function membersOf(context: StoreContext, entities: object): JointMember[] {
  context.session.refuseIfClosed()
  const entries = Object.entries(entities)
  if (Array.isArray(entities) || entries.length === 0 || entries.length > MAX_ENTITIES)
    throw invalidArgument(
      'entities',
      `must name 1 to ${MAX_ENTITIES} entities, as in { from: [fold, 'wallet:a'], to: [fold, 'wallet:b'] }`,
    )
  const names = new Map<string, string>()
  return entries.map(([name, pair]) => {
    const argument = `entities.${name}`
    if (!Array.isArray(pair) || pair.length !== 2 || typeof pair[1] !== 'string')
      throw invalidArgument(
        argument,
        `must be a fold and the name of an entity, as in [fold, 'wallet:a'], not ${describePair(pair)}`,
      )
    const fold = checkFold(pair[0] as Fold<unknown>)
    const entity = entityName(pair[1], 'execute', argument)
    const other = names.get(entity)
    if (other !== undefined)
      throw invalidArgument(
        argument,
        `is the same entity as entities.${other}, so neither state would have the other's events: name each entity once`,
      )
    names.set(entity, name)
    return { name, fold, input: new EntityInput(context, entity, fold) }
  })
}

const describePair = (pair: unknown): string =>
  Array.isArray(pair) && pair.length <= 2
    ? `[${pair.map((part) => describe(part)).join(', ')}]`
    : describe(pair)

/** Returns an object with one value for each member, under the member's name. */
export const byName = <T>(
  members: readonly JointMember[],
  values: readonly T[],
): Record<string, T> => Object.fromEntries(members.map(({ name }, nth) => [name, values[nth] as T]))

/** Combines the outcomes of all members. `S` is the object of their states. */
export function jointOutcome<S>(
  members: readonly JointMember[],
  outcomes: readonly CommandOutcome<unknown>[],
  receipt: Receipt | undefined,
): CommandOutcome<S> {
  const states = outcomes.map(({ state }) => state)
  const versions = outcomes.map(({ offset }) => offset)
  return {
    state: byName(members, states) as S,
    offset: -1,
    versions: byName(members, versions),
    receipt,
  }
}
