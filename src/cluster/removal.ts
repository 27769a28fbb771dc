// Removes dead nodes. A node is a member only through its report, so removing one takes no agreement, and endangers no write.
import { describe } from '../base/describe.js'
import { invalidArgument } from '../base/errors.js'
import type { StoreContext } from '../log/context.js'
import type { StateLog } from '../log/state/state-log.js'
import type { Effect } from '../log/writer.js'
import { REMOVE_NODE } from './calls.js'
import { AWAY_MS, type Members, REPORTS } from './members.js'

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
      `is that of a running node: stop it first. A killed node counts as running for ${AWAY_MS / 1000} seconds`,
    )
  }
  const wasListed = node !== undefined
  await effect.commit([{ kind: 'node', name, value: undefined, restsOn: -1 }], wasListed)
  // The commit resolves before the list has seen it.
  await members.changed(name, false)
  return wasListed
}

/** Removes the dead nodes whose address this one has taken over, as after the loss of a disk. */
export async function removeReplaced(members: Members, state: StateLog): Promise<void> {
  const own = members.urlOf(members.id)
  if (own === undefined) return
  for (const { id, url, away } of members.list())
    if (away && url === own && id !== members.id)
      await state.set('node', REPORTS + id, undefined, -1)
}
