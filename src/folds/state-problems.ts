// Lists a problem that a load has found with some states of a fold, until it is true of none of them any more.

import { Task } from '../core/loop/task.js'
import { TIMEOUTS } from '../core/loop/timeouts.js'
import type { Session } from '../core/read/session.js'
import type { Problem } from '../types/index.js'
import type { StateKey } from './snapshots/saved-states.js'

/** How many states are watched for one problem. */
const MAX_STATES = 100

interface Watch {
  readonly task: Task
  readonly states: Map<StateKey, () => Promise<boolean>>
}

const watches = new WeakMap<Session, Map<string, Watch>>()

export function listWhile(
  session: Session,
  problem: Problem,
  key: StateKey,
  isCurrent: () => Promise<boolean>,
): void {
  if (session.closed) return
  const all = watches.getOrInsertComputed(session, () => new Map())
  const id = `${problem.code} ${problem.name}`
  const watch = all.getOrInsertComputed(id, () => startWatch(session, () => all.delete(id)))
  if (watch.states.size < MAX_STATES || watch.states.has(key)) watch.states.set(key, isCurrent)
  session.health.conditions.raise(watch, problem)
}

function startWatch(session: Session, onEnd: () => void): Watch {
  const ms = TIMEOUTS.problemCheck
  const watch: Watch = {
    task: new Task({ keeps: 'nothing', backoff: [ms, ms] }),
    states: new Map(),
  }
  void watch.task.run(async () => {
    for (const [key, isCurrent] of session.closed ? [] : watch.states) {
      if ((await isCurrent()) || watch.states.get(key) !== isCurrent) return ms
      watch.states.delete(key)
    }
    onEnd()
    session.health.conditions.end(watch)
    watch.task.stop()
    return ms
  }, ms)
  return watch
}
