// Warns of a `decide` that changes a state which is not a copy. Comparing each state takes too long outside tests.
import type { Store } from '../../index.js'
import { changeDetector, type DecideWatcher, WATCH_DECIDE } from '../base/state-changes.js'
import { isThenable } from '../base/thenable.js'
import { isFirstWarning, warn } from '../base/warnings.js'

export function watchDecisions(store: Store): void {
  ;(store as unknown as { [WATCH_DECIDE](watcher: DecideWatcher): void })[WATCH_DECIDE](watch)
}

const watch: DecideWatcher = ({ name, apply }, state, decide) => {
  const hasChanged = changeDetector(state)
  const check = (): void => {
    // A fold without a name may be a new object in every call.
    if (!hasChanged() || !isFirstWarning('TETRALOG_STATE_CHANGED', name ?? String(apply))) return
    warn(
      'TETRALOG_STATE_CHANGED',
      `decide has changed the state of ${name === undefined ? 'a fold without a name' : `the fold '${name}'`}, so the command returns a wrong state. It gets a copy only of the plain data of a named fold over an entity. Compute new values instead, as in const left = state.cents - price, and leave changes to apply.`,
    )
  }
  const decision = decide()
  if (!isThenable(decision)) check()
  return isThenable(decision) ? Promise.resolve(decision).finally(check) : decision
}
