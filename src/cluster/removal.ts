// Removes dead nodes. Membership is only a report in the state log and no quorum depends on it, so removing a node
// needs no agreement and cannot endanger a write.

import type { Effect } from '../core/calls/writer.js'
import type { StoreContext } from '../core/context.js'
import { describe } from '../core/errors/describe.js'
import { invalidArgument } from '../core/errors/errors.js'
import { TIMEOUTS } from '../core/loop/timeouts.js'
import type { StateLog } from '../core/state/state-log.js'
import { REMOVE_NODE } from './calls.js'
import { type Members, REPORTS } from './members.js'

function checkedId(id: unknown): string {
  if (typeof id === 'string' && /^[\da-f]{32}$/.test(id)) return id
  throw invalidArgument('id', `must be an id from stats().cluster.nodes, not ${describe(id)}`)
}

export function removeNode({ order, writer }: StoreContext, id: unknown): Promise<boolean> {
  const checked = checkedId(id)
  return order.run(() => writer.call(REMOVE_NODE, checked))
}

export async function removeNodeHere(
  members: Members,
  id: string,
  effect: Effect,
): Promise<boolean> {
  const name = REPORTS + checkedId(id)
  const node = members.list().find((one) => one.id === id)
  if (id === members.id || node?.away === false) {
    throw invalidArgument(
      'id',
      `belongs to a running node: stop it first. A killed node counts as running for ${TIMEOUTS.nodeAway / 1000} seconds`,
    )
  }
  const wasListed = node !== undefined
  await effect.commit([{ kind: 'node', name, value: undefined, dependsOn: -1 }], wasListed)
  // The commit resolves before the member list is updated, so update it now.
  await members.changed(name, false)
  return wasListed
}

/** Removes dead nodes that had this node's address, as happens when a node is recreated after losing its disk. */
export async function removeReplaced(members: Members, state: StateLog): Promise<void> {
  const own = members.urlOf(members.id)
  if (own === undefined) return
  for (const { id, url, away } of members.list())
    if (away && url === own && id !== members.id)
      await state.set('node', REPORTS + id, undefined, -1)
}
