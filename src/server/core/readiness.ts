// Decides whether a load balancer should send requests to this server.
import type { Store } from '../../store.js'
import type { BucketStats, NodeProblem } from '../../types/index.js'

export const BUCKET_PROBLEMS: readonly NonNullable<BucketStats['problem']>['reason'][] = [
  'unreachable',
  'refused',
  'locked',
  'diverged',
  'missing',
  'local',
]

export const NODE_PROBLEMS: readonly NodeProblem['reason'][] = [
  'away',
  'shortened',
  'changed',
  'behind',
  'newer',
  'local',
]

/**
 * Returns why a node is not following its journal, and whether clients should avoid it (`isStuck`). An unreachable journal does
 * not make a node stuck: it affects all nodes at once, and removing them all would help no caller. A store whose bucket was
 * taken over by another is stuck, and has a `conflict`: it refuses writes, and its reads are out of date.
 */
export async function troubleOf(store: Store): Promise<{
  reason: NodeProblem['reason'] | undefined
  isStuck: boolean
  conflict?: 'locked' | 'diverged'
}> {
  const { cluster, bucket } = await store.stats()
  const conflict = bucket?.problem?.reason
  if (cluster === undefined && (conflict === 'locked' || conflict === 'diverged'))
    return { reason: undefined, isStuck: true, conflict }
  const reason = cluster?.problem?.reason
  // A new node's copy is incomplete until it has caught up. Its first report can come much later, if a faster node keeps writing.
  const isNew = cluster?.nodes.every(({ id }) => id !== cluster.node)
  if (isNew && !cluster?.hasCaughtUp) return { reason: reason ?? 'behind', isStuck: true }
  return { reason, isStuck: reason !== undefined && reason !== 'away' }
}
