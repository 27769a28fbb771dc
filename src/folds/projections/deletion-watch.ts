// Makes a store's projections notice the deletions of other processes. A deletion adds no event, so it wakes no follower.

import type { StoreContext } from '../../core/context.js'
import { Task } from '../../core/loop/task.js'
import { readHead } from '../../core/read/single-events.js'
import { ownProjections } from './own.js'

const CHECK_MS = 1000

const watched = new WeakSet<StoreContext>()

/** Starts a rebuild of each of the store's projections that the known deletions have outdated. */
export function refreshProjections(context: StoreContext): void {
  for (const projection of ownProjections(context)) projection.refreshSoon()
}

/** Checks for deletions regularly, for as long as the store has projections. */
export function watchDeletions(context: StoreContext): void {
  if (watched.has(context)) return
  watched.add(context)
  const { session } = context
  const task = new Task({ backoff: [CHECK_MS, CHECK_MS] })
  void task.run(async () => {
    if (ownProjections(context).size === 0 || session.closed) {
      watched.delete(context)
      task.stop()
      return Infinity
    }
    // Without a connection, the call would keep the process alive while it waits.
    if (session.health.problem === undefined) await readHead(session)
    refreshProjections(context)
    return CHECK_MS
  }, CHECK_MS)
}
