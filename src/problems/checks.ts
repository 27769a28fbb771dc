// Looks for problems periodically. Most are not raised by a component but computed on request, and without this check
// they would reach neither the log of a program that never asks, nor other nodes.

import type { StoreContext } from '../core/context.js'
import { Task } from '../core/loop/task.js'
import { TIMEOUTS } from '../core/loop/timeouts.js'
import type { Searches } from './of-consumers.js'
import { processProblems, storeProblems } from './problems.js'

/** Checks until the store closes or is collected. Only the writer checks the store as a whole. */
export function startChecks(context: StoreContext, before?: () => unknown): void {
  const { session, info, access } = context
  const searches: Searches = new Map()
  // Other nodes learn of a problem only through this check.
  const periodMs = (): number => TIMEOUTS.problemCheck / (info.isNode ? 2 : 1)
  const task = new Task({ keeps: 'nothing', backoff: [periodMs(), periodMs()] })
  const checkStore = async (): Promise<void> => {
    const { problems } = await storeProblems(context, { searches })
    if (!task.isStopped)
      session.health.conditions.noteFindings('store', problems, TIMEOUTS.problemCheck)
  }
  session.health.checks = task
  void task.run(async () => {
    await before?.()
    await Promise.all([
      processProblems(context),
      access.mode === 'embedded' && access.maySaveState && checkStore(),
    ])
    return periodMs()
  }, periodMs())
}
