// Detects an `execute()` that is called from the `decide` of another one on the same input. The inner command would
// append, the outer one would then conflict and decide again, and so on until it ran out of attempts.
import { AsyncLocalStorage } from 'node:async_hooks'
import { invalidArgument } from '../../core/errors/errors.js'
import { isThenable } from '../../core/loop/thenable.js'
import type { DecisionLocks } from './decision-locks.js'

/** A repeated call of `decide`, after the state turned out to be outdated. */
export interface PendingDecision {
  readonly decisionLocks: DecisionLocks
  readonly keys: readonly string[]
  /** The decision whose `decide` started this command. */
  readonly within: PendingDecision | undefined
  isDone: boolean
}

/** Only retries are tracked, so a command without a conflict pays nothing. */
const current = new AsyncLocalStorage<PendingDecision>()

/** Returns the innermost pending retry from which the running code was called. */
export function currentDecision(): PendingDecision | undefined {
  let one = current.getStore()
  while (one?.isDone) one = one.within
  return one
}

/** Calls `decide` with `one` as the current decision, and marks it as done when `decide` has settled. */
export function decideAs<T>(one: PendingDecision, decide: () => T | Promise<T>): T | Promise<T> {
  let isPending = false
  try {
    const decision = current.run(one, decide)
    if (!isThenable(decision)) return decision
    isPending = true
    return Promise.resolve(decision).finally(() => {
      one.isDone = true
    })
  } finally {
    one.isDone = !isPending
  }
}

/**
 * Rejects a command that holds the lock while an enclosing decision on the same input is still pending and is already a
 * retry.
 */
export function refuseNested(
  within: PendingDecision | undefined,
  decisionLocks: DecisionLocks,
  keys: readonly string[],
): void {
  for (let one = within; one !== undefined; one = one.within) {
    if (one.isDone || one.decisionLocks !== decisionLocks) continue
    if (!one.keys.some((key) => keys.includes(key))) continue
    throw invalidArgument(
      'execute()',
      'was called within `decide` of another execute() on the same events, which then has to decide again each time: return all events from one `decide`, or call one after the other',
    )
  }
}
