// Removes data from an append-only log, in two steps. A deletion or a redaction (delete.ts), or a retention rule
// (retention/), first writes a tombstone, which hides the data from readers. A compaction (compaction/) later purges it
// from the files. The engine does both. This part handles what the engine does not understand: the snapshots,
// projections, consumers and bucket that hold copies of the data.
//
// What must stay true: no rule expires an event that a consumer, fold or condition still needs, and after a compaction no
// file has a trace of what it has purged. See docs/internals/deletion.md.

import { clusterNode } from '../cluster/interface/node.js'
import type { Part } from '../core/part.js'
import { handle, handleOnce } from '../core/part.js'
import { checkStoredFilters } from '../core/read/filter.js'
import { whileNothingExpires } from '../folds/expiry-step.js'
import { NOTE_NEED } from '../folds/needs.js'
import { beforeSigning } from '../integrity/tree.js'
import * as calls from './calls.js'
import { compactHere, unpurgedHere } from './compaction/compact.js'
import {
  aroundUndeletion,
  deleteHere,
  dryRunHere,
  undeleteDryRunHere,
  undeleteHere,
} from './delete.js'
import { retentionRule } from './retention/options.js'
import { retentionRules } from './retention/retention.js'

export const DELETION: Part = {
  handlers: [
    handleOnce(calls.DELETE, deleteHere),
    handle(calls.DELETE_DRY_RUN, dryRunHere),
    handleOnce(calls.UNDELETE, (context, ...args) =>
      aroundUndeletion(context)(() => undeleteHere(context, ...args)),
    ),
    handle(calls.UNDELETE_DRY_RUN, undeleteDryRunHere),
    handle(calls.READ_UNPURGED, unpurgedHere),
    handleOnce(calls.COMPACT, async (context, compaction, effect, call) => {
      const compacted = await compactHere(context, compaction, call)
      // If the result cannot be recorded, as on a full disk, a retry just compacts again.
      await effect.commit([], compacted).catch(() => {})
      return compacted
    }),
    handleOnce(
      calls.SET_RULE,
      async (context, rule, effect) => {
        await clusterNode(context)?.catchUpIfPossible()
        await retentionRules(context).set(retentionRule(rule, checkStoredFilters), effect)
      },
      (context, { name }) => retentionRules(context).apply(name),
    ),
    handle(calls.RULE_DRY_RUN, (context, rule, { signal }) =>
      retentionRules(context).count(retentionRule(rule, checkStoredFilters), signal),
    ),
    handleOnce(calls.DELETE_RULE, (context, name, effect) =>
      retentionRules(context).delete(name, effect),
    ),
    handleOnce(calls.RELEASE_HOLD, (context, name, effect) =>
      retentionRules(context).release(name, effect),
    ),
    handle(NOTE_NEED, (context, need) => retentionRules(context).holds.needs.add(need)),
  ],
  attachWriter(context) {
    const rules = retentionRules(context)
    whileNothingExpires.set(context, (change) => rules.whilePaused(change))
    // Anchored rules keep an older state/ from changing what a head means. If this fails, the rules list a problem.
    beforeSigning.set(context, () => rules.anchor().catch(() => {}))
  },
  beginClosing: (context) => retentionRules(context).close(),
}
