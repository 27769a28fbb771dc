// Computes states from events. An event-sourced program has no stored current state: it applies events to an initial
// state, and a fold (fold.ts) says how. `load()` computes a state once (load.ts), `execute()` also appends the events
// that a decision returns (commands/run-command.ts), and `project()` keeps a state up to date (projections/). Saved
// states (snapshots/) let long histories load quickly.
//
// What must stay true: a state is what the running fold would compute from the visible events, whatever was cached or
// saved. See docs/internals/folds.md.

import { clusterNode } from '../cluster/interface/node.js'
import { SET_VALUES } from '../core/calls/declared.js'
import type { LimitedToken, Part } from '../core/part.js'
import { allowLimited, handle, handleOnce } from '../core/part.js'
import { checkStoredFilters } from '../core/read/filter.js'
import * as calls from './calls.js'
import { JOIN_LOCK, LOCK } from './commands/calls.js'
import { contention, OwnContention } from './commands/contention.js'
import { sharedLocks } from './commands/shared-lock.js'
import { REFUSE_CORRECTED, refuseCorrectedIn } from './corrected.js'
import { NOTE_NEED, programNeeds } from './needs.js'
import { projectionRegistry } from './projections/registry.js'
import { runProjection } from './projections/run-projection.js'
import { recentStates } from './recent-states.js'
import { saveProjection, saveState } from './saving.js'
import { setValues } from './snapshots/set-values.js'
import { deleteSnapshots } from './snapshots/snapshots.js'

/**
 * Gives each limited token its own lock keys. Otherwise a tenant could hold the lock of another's entity, or see that it
 * is contended.
 */
const ownKey = ({ digest }: LimitedToken, key: string): string => `${digest} ${key}`

export const FOLDS: Part = {
  handlers: [
    handleOnce(SET_VALUES, setValues),
    handleOnce(calls.DELETE_SNAPSHOTS, deleteSnapshots),
    handle(LOCK, (context, key, call) =>
      sharedLocks(context).hold(key, call, clusterNode(context)?.tickets),
    ),
    handle(JOIN_LOCK, (context, key, call) =>
      sharedLocks(context).join(key, call, clusterNode(context)?.tickets),
    ),
    handle(calls.SAVE_STATE, saveState),
    handle(calls.RUN_PROJECTION, runProjection),
    handle(calls.BEGIN_PROJECTION, (context, start) =>
      projectionRegistry(context).begin({
        ...start,
        filters: checkStoredFilters(start.filters, 'over'),
      }),
    ),
    handle(calls.SAVE_PROJECTION, saveProjection),
    handle(calls.TOUCH_PROJECTION, (context, key) =>
      projectionRegistry(context).records.touch(key),
    ),
    handle(calls.REFUSE_LOST_STATE, async (context, { key, hasState }) => {
      const projections = projectionRegistry(context)
      const loss = await projections.lossOf(key, hasState)
      if (loss !== undefined) throw loss
      return projections.records.projectionKeyOf(key, context.info.readOnly)
    }),
    // A caller without limits counts all purged events.
    handle(calls.MAY_OWN_PURGED, async () => false),
  ],
  limitedHandlers: [
    allowLimited(LOCK, (token, key, call) =>
      token.whole.writer.call(LOCK, ownKey(token, key), call),
    ),
    allowLimited(JOIN_LOCK, (token, key, call) =>
      token.whole.writer.call(JOIN_LOCK, ownKey(token, key), call),
    ),
    // A limited token saves no state, so it cannot have lost any.
    allowLimited(calls.REFUSE_LOST_STATE, async () => undefined),
    // Nor can it use a snapshot, so no rule may take its fold for one that has them.
    allowLimited(NOTE_NEED, ({ whole }, need) =>
      whole.writer.call(NOTE_NEED, { ...need, fold: undefined }),
    ),
    allowLimited(REFUSE_CORRECTED, ({ whole, session }, load) =>
      refuseCorrectedIn(whole, load, session),
    ),
    allowLimited(calls.MAY_OWN_PURGED, (token, filters) =>
      token.mayOwnPurged(checkStoredFilters(filters, 'over')),
    ),
  ],
  attach(context) {
    context.queue.needs = programNeeds(context)
    // A limited token's store shares the conversions of the whole one, and runs no folds.
    if (context.access.limits === undefined)
      context.session.conversions.watch(() => recentStates(context).clear())
  },
  attachLimited(context, token) {
    contention.set(context, new OwnContention(contention(token.whole), (key) => ownKey(token, key)))
  },
}
