// Binds each declared writer call to its handler. A call runs entirely in the writer's thread, because the locks are
// there. Shared and connected stores send the same calls over RPC.

import { withoutBucket } from '../bucket/store/durability.js'
import { unconfigured } from '../bucket/store/upload.js'
import { DEFAULT_VAULT, FORWARD, NOTE_DEFAULT_VAULT, REMOVE_NODE } from '../cluster/calls.js'
import type { Cluster } from '../cluster/cluster.js'
import { notCurrent } from '../cluster/errors.js'
import { answerForwarded, FORWARD_PULL } from '../cluster/pull-forwarder.js'
import { removeNodeHere } from '../cluster/removal.js'
import * as consumerCalls from '../consumers/calls.js'
import { consumerInfos } from '../consumers/info.js'
import * as consumers from '../consumers/managing.js'
import { acknowledgeMissed } from '../consumers/missed.js'
import * as pullCalls from '../consumers/pull/calls.js'
import { revealErrors, takeOffer } from '../consumers/revealing.js'
import { appendAsWriter } from '../core/append/own-append.js'
import * as logCalls from '../core/calls/calls.js'
import type { Call, CallDeclaration, Effect, Writer } from '../core/calls/writer.js'
import { messageOf } from '../core/errors/describe.js'
import { fromNative, invalidArgument } from '../core/errors/errors.js'
import { thisProcess } from '../core/health/conditions.js'
import { parseJson } from '../core/loop/platform.js'
import { checkStoredFilters } from '../core/read/filter.js'
import { DELETE_SNAPSHOTS, SET_VALUES } from '../core/state/calls.js'
import * as deletionCalls from '../deletion/calls.js'
import { compactHere, unpurgedHere } from '../deletion/compaction/compact.js'
import { deleteHere, dryRunHere, undeleteDryRunHere, undeleteHere } from '../deletion/delete.js'
import { retentionRule } from '../deletion/retention/options.js'
import * as foldCalls from '../folds/calls.js'
import { NOTE_NEED } from '../folds/needs.js'
import { runProjection } from '../folds/projections/run-projection.js'
import { saveProjection, saveState } from '../folds/saving.js'
import { setValues } from '../folds/snapshots/set-values.js'
import { deleteSnapshots } from '../folds/snapshots/snapshots.js'
import * as indexCalls from '../indexes/calls.js'
import {
  awaitIndex,
  declareIndex,
  deleteIndex,
  listIndexes,
  updateIndexes,
} from '../indexes/managing.js'
import { CONSISTENCY, INCLUSION, TREE_HEAD } from '../integrity/calls.js'
import { withTree } from '../integrity/tree.js'
import * as declarationCalls from '../personal/declaring/calls.js'
import { ENVELOPE_BOUND, envelopeBoundHere } from '../personal/declaring/envelope-bound.js'
import { AWAIT_COPY, awaitCopyHere, overdueCopies } from '../personal/erasure/awaited-copies.js'
import * as copies from '../personal/erasure/expiring-copies.js'
import * as erasures from '../personal/erasure/incomplete-erasures.js'
import * as leftovers from '../personal/erasure/leftovers.js'
import { bindVault, readBinding, replaceBinding } from '../personal/vault/binding-record.js'
import * as bindingCalls from '../personal/vault/calls.js'
import { checkDamage, unknown, writerReport } from '../problems/of-writer.js'
import * as schemaCalls from '../schemas/calls.js'
import { FORGET_CONVERSIONS, RECORD_CONVERSIONS } from '../schemas/conversions/calls.js'
import { noteCheckedSchemas, setSchemaFacts } from '../schemas/records.js'
import * as tableCalls from '../sql/projection/calls.js'
import { readChanges } from '../sql/projection/changes.js'
import { notePartial } from '../sql/projection/records.js'
import type { StoreStats } from '../types/index.js'
import type { EmbeddedContext } from './context.js'

interface Handler {
  readonly declared: CallDeclaration<never, unknown, never>
  run(context: EmbeddedContext, args: never, call: never): Promise<unknown>
}

const handle = <Args, Result, C>(
  declared: CallDeclaration<Args, Result, C>,
  run: (
    context: EmbeddedContext,
    args: NoInfer<Args>,
    call: NoInfer<C>,
  ) => Promise<NoInfer<Result>>,
): readonly [string, Handler] => [declared.name, { declared, run }]

/**
 * Binds a call that must take effect only once, even if it is retried. On a retry, `finish` completes any work that
 * follows the effect, because the first attempt may have stopped before that.
 */
const handleOnce = <Args, Result, C extends Call<never>>(
  declared: CallDeclaration<Args, Result, C>,
  run: (context: EmbeddedContext, args: Args, effect: Effect, call: C) => Promise<NoInfer<Result>>,
  finish?: (context: EmbeddedContext, args: Args) => Promise<void>,
): readonly [string, Handler] =>
  handle(declared, async (context, args, call) => {
    const result = await context.deduplication.run(call.retry, (effect) =>
      run(context, args, effect, call).catch((error: unknown) => Promise.reject(fromNative(error))),
    )
    if (call.isRepeated) await finish?.(context, args)
    return result
  })

function clusterOf({ cluster }: EmbeddedContext): Cluster {
  if (cluster === undefined) throw invalidArgument('store', 'is not a cluster node')
  return cluster
}

/**
 * Catches up, unless the journal is failing. Programs declare their rules, indexes and consumers at every start, and an
 * unchanged declaration must succeed without the journal.
 */
async function catchUpIfPossible(cluster: Cluster | undefined): Promise<void> {
  if (cluster?.node.failure === undefined) await cluster?.node.catchUp()
}

async function sync(context: EmbeddedContext): Promise<void> {
  if (context.cluster !== undefined) {
    // An empty append settles after all earlier ones, once this node has applied what the journal holds.
    await appendAsWriter(context, []).catch((error: Error) => {
      throw Object.assign(error, { written: false })
    })
  }
  await context.addon.sync()
}

/** Every call that a writer accepts, by name. */
export const WRITER_CALLS: ReadonlyMap<string, Handler> = new Map([
  handle(logCalls.APPEND_CALL, (context, submission) => context.submissions.append(submission)),
  handle(logCalls.SYNC, sync),
  handle(logCalls.UPLOAD, async (context) => {
    if (context.bucket === undefined) throw unconfigured()
    await sync(context)
    await context.bucket.upload()
  }),
  handle(logCalls.CONFIRM, async ({ bucket, addon }, position) => {
    if (bucket === undefined) throw withoutBucket()
    return bucket.confirm(typeof position === 'number' ? position : addon.newest())
  }),
  handle(logCalls.CATCH_UP, async ({ cluster, damagedNode }, purpose) => {
    if (purpose !== 'read') return cluster?.node.catchUp()
    if (damagedNode?.problem) throw notCurrent(new Error(damagedNode.problem.message))
    return cluster?.node.catchUpToRead()
  }),
  handle(
    logCalls.CLUSTER_STATS,
    async ({ cluster, damagedNode }) => cluster?.stats() ?? damagedNode,
  ),
  handle(logCalls.SAVED_INDEX, async ({ cluster }) => cluster?.savedIndex),
  handle(logCalls.NOTE_BACKUP, (context, appliedIndex) =>
    clusterOf(context).noteBackup(appliedIndex),
  ),
  handle(logCalls.WRITER_STATS, async ({ addon, bucket }) => {
    const { syncedPosition, pendingBytes } = parseJson(await addon.stats()) as StoreStats
    return { syncedPosition, pendingBytes, ...(bucket && { bucket: bucket.stats() }) }
  }),
  handle(logCalls.WRITER_PROBLEMS, async (context, request) => {
    if (request?.loggedIn === thisProcess()) context.session.health.conditions.leaveLogToStore()
    const report = await writerReport(context, context.cluster?.problems())
    const held = await context.retention
      .problems()
      .catch((error: unknown) => [
        unknown('retention', `The retention rules could not be checked. ${messageOf(error)}`),
      ])
    // A record that cannot be read is reported as damage.
    const overdue = await overdueCopies(context).catch(() => [])
    return {
      ...report,
      problems: [...report.problems, ...held, ...overdue],
      bucket: context.bucket?.stats(),
    }
  }),
  handle(logCalls.CALL_ROLL, async ({ cluster }) => cluster?.callRoll() ?? false),
  handle(logCalls.CHECK_DAMAGE, checkDamage),
  handle(FORWARD, (context, forwarded) => clusterOf(context).validate(forwarded)),
  handle(NOTE_DEFAULT_VAULT, ({ state }, isDefault) =>
    state.set('node', DEFAULT_VAULT, isDefault ? Uint8Array.of(1) : undefined, -1),
  ),
  handleOnce(REMOVE_NODE, (context, id, effect) =>
    removeNodeHere(clusterOf(context).members, id, effect),
  ),

  handle(TREE_HEAD, async (context, size) => {
    // Anchor the rules before a head is signed, so that an older state/ cannot change what the head means. If this
    // fails, retention lists a problem.
    if (size === undefined && !context.info.isNode) await context.retention.anchor().catch(() => {})
    return withTree(context, (addon) => addon.treeHead(size))
  }),
  handle(INCLUSION, (context, [position, size]) =>
    withTree(context, (addon) => addon.proveEvent(position, size)),
  ),
  handle(CONSISTENCY, (context, [from, to]) =>
    withTree(context, (addon) => addon.proveConsistency(from, to)),
  ),

  handle(bindingCalls.READ_BINDING, readBinding),
  // The server answers this for limited tokens. Other callers have no limits to check.
  handle(bindingCalls.CHECK_ERASURE, async () => {}),
  handle(bindingCalls.BIND_VAULT, bindVault),
  handle(bindingCalls.ACCEPT_VAULT, async (context, change) => {
    const binding = await replaceBinding(context, change)
    await erasures.forgetIncompleteErasures(context)
    return binding
  }),

  handle(declarationCalls.DECLARE_PERSONAL, ({ declaration }, request) =>
    declaration.declare(request),
  ),
  handle(declarationCalls.ENCRYPT_DROPPED, ({ declaration }, field) =>
    declaration.recordFirstEncryption(field),
  ),
  handleOnce(declarationCalls.STOP_ENCRYPTING, ({ declaration }, fact, effect) =>
    declaration.stopEncrypting(fact, effect),
  ),
  handle(declarationCalls.READ_ENCRYPTED_RANGES, ({ declaration }, protection) =>
    declaration.ranges.read(protection),
  ),
  handle(declarationCalls.ADD_ENCRYPTED_RANGES, ({ declaration }, found) =>
    declaration.ranges.add(found),
  ),

  handle(leftovers.PURGE_VALUES, leftovers.purgeValuesHere),
  handle(leftovers.READ_SET_ASIDE, leftovers.setAsideHere),
  handle(copies.JOURNAL_UNTIL, copies.journalUntilHere),
  handle(copies.NOTE_PLAINTEXT_GONE, copies.notePlaintextGoneHere),
  handle(copies.COPIES_UNTIL, copies.copiesUntilHere),
  handle(AWAIT_COPY, awaitCopyHere),
  handle(erasures.NOTE_ERASURE_OUTCOME, erasures.noteOutcomeHere),

  handleOnce(schemaCalls.SET_SCHEMA_FACTS, setSchemaFacts),
  handle(schemaCalls.NOTE_CHECKED_SCHEMAS, noteCheckedSchemas),

  handle(RECORD_CONVERSIONS, async (context, record) => {
    await context.declaration.recordConversions(record)
    await updateIndexes(context)
  }),
  handleOnce(FORGET_CONVERSIONS, ({ declaration }, _, effect) =>
    declaration.forgetConversions(effect),
  ),

  handleOnce(SET_VALUES, setValues),
  handleOnce(DELETE_SNAPSHOTS, deleteSnapshots),

  handleOnce(deletionCalls.DELETE, deleteHere),
  handle(deletionCalls.DELETE_DRY_RUN, dryRunHere),
  handleOnce(deletionCalls.UNDELETE, (context, ...args) =>
    context.declaration.undeletions.run(() => undeleteHere(context, ...args)),
  ),
  handle(deletionCalls.UNDELETE_DRY_RUN, undeleteDryRunHere),
  handle(deletionCalls.READ_UNPURGED, unpurgedHere),
  handleOnce(deletionCalls.COMPACT, async (context, compaction, effect, call) => {
    const compacted = await compactHere(context, compaction, call)
    // If the result cannot be recorded, as on a full disk, a retry just compacts again.
    await effect.commit([], compacted).catch(() => {})
    return compacted
  }),
  handleOnce(
    deletionCalls.SET_RULE,
    async ({ retention, cluster }, rule, effect) => {
      await catchUpIfPossible(cluster)
      await retention.set(retentionRule(rule, checkStoredFilters), effect)
    },
    ({ retention }, { name }) => retention.apply(name),
  ),
  handle(deletionCalls.RULE_DRY_RUN, ({ retention }, rule, { signal }) =>
    retention.count(retentionRule(rule, checkStoredFilters), signal),
  ),
  handleOnce(deletionCalls.DELETE_RULE, ({ retention }, name, effect) =>
    retention.delete(name, effect),
  ),
  handleOnce(deletionCalls.RELEASE_HOLD, ({ retention }, name, effect) =>
    retention.release(name, effect),
  ),
  handle(NOTE_NEED, ({ retention }, need) => retention.holds.needs.add(need)),

  handleOnce(indexCalls.DECLARE_INDEX, async (context, index, effect) => {
    await catchUpIfPossible(context.cluster)
    await declareIndex(context, index, effect)
  }),
  handle(indexCalls.AWAIT_INDEX, awaitIndex),
  handle(indexCalls.LIST_INDEXES, listIndexes),
  handleOnce(indexCalls.DELETE_INDEX, deleteIndex),

  handle(logCalls.LOCK, ({ sharedLocks, cluster }, key, call) =>
    sharedLocks.hold(key, call, cluster?.tickets),
  ),
  handle(logCalls.JOIN_LOCK, ({ sharedLocks, cluster }, key, call) =>
    sharedLocks.join(key, call, cluster?.tickets),
  ),
  handle(foldCalls.SAVE_STATE, saveState),
  handle(foldCalls.RUN_PROJECTION, runProjection),
  handle(foldCalls.BEGIN_PROJECTION, ({ projections }, start) =>
    projections.begin({ ...start, filters: checkStoredFilters(start.filters, 'over') }),
  ),
  handle(foldCalls.SAVE_PROJECTION, saveProjection),
  handle(foldCalls.TOUCH_PROJECTION, ({ projections }, key) => projections.records.touch(key)),
  handle(foldCalls.REFUSE_LOST_STATE, async ({ projections, info }, { key, hasState }) => {
    const loss = await projections.lossOf(key, hasState)
    if (loss !== undefined) throw loss
    return projections.records.projectionKeyOf(key, info.readOnly)
  }),
  // The server answers this for limited tokens. Other callers count all purged events.
  handle(foldCalls.MAY_OWN_PURGED, async () => false),

  handle(consumerCalls.HOLD_CONSUMER, consumers.hold),
  handle(consumerCalls.SAVE_CONSUMER, consumers.save),
  handle(
    consumerCalls.READ_CLOCK,
    async ({ time, cluster }) => cluster?.members.trustedTime ?? time.now(),
  ),
  handle(consumerCalls.FLUSH_CONSUMER, consumers.flush),
  handle(consumerCalls.REVEAL_ERRORS, revealErrors),
  handle(consumerCalls.OFFER_REVEALING, takeOffer),
  handle(consumerCalls.ACKNOWLEDGE_MISSED, acknowledgeMissed),
  handle(consumerCalls.NOTE_HANDOVER, consumers.noteHandover),
  handle(consumerCalls.SAVE_CONSUMERS, consumers.saveAll),
  handle(consumerCalls.AWAIT_CONSUMER, consumers.awaitPosition),
  handle(
    consumerCalls.GET_CONSUMER,
    async (context, name) => (await consumerInfos(context, [name]))[0],
  ),
  handle(consumerCalls.GET_CONSUMERS, consumerInfos),
  handleOnce(consumerCalls.RETRY_PARKED, consumers.retry),
  handleOnce(consumerCalls.SKIP_PARKED, consumers.skip),
  handleOnce(consumerCalls.RESET_CONSUMER, consumers.reset),
  handleOnce(consumerCalls.DELETE_CONSUMER, consumers.remove),

  handle(tableCalls.READ_CHANGES, readChanges),
  handle(tableCalls.NOTE_PARTIAL, notePartial),

  handle(pullCalls.CREATE_CONSUMER, async ({ pullConsumers, cluster }, definition) => {
    await catchUpIfPossible(cluster)
    await pullConsumers.create(definition)
  }),
  handle(pullCalls.RECEIVE, ({ pullConsumers }, request, call) =>
    pullConsumers.receive(request, call.signal),
  ),
  handle(pullCalls.SETTLE, ({ pullConsumers }, request, call) =>
    pullConsumers.settle(request, call.signal),
  ),
  handle(FORWARD_PULL, (context, request, call) =>
    answerForwarded(context, clusterOf(context), request, call.signal),
  ),
  handle(ENVELOPE_BOUND, (context, _, call) => envelopeBoundHere(context, call)),
])

/** Returns a `Writer` that runs calls in this thread. Read-only stores use it too. */
export function ownWriter(getContext: () => EmbeddedContext): Writer {
  return {
    isOverRpc: false,
    async call({ name, decides }, args, call) {
      const { run } = WRITER_CALLS.get(name) as Handler
      const context = getContext()
      try {
        if (decides && context.cluster !== undefined) await context.cluster.node.catchUp()
        return (await run(context, args as never, (call ?? {}) as never)) as never
      } catch (error) {
        throw fromNative(error)
      }
    },
    beginClosing() {
      getContext().retention.close()
      getContext().cluster?.node.beginClosing()
    },
    async close() {
      const { cluster, bucket, submissions, declaration } = getContext()
      await declaration.ranges.close()
      if (cluster !== undefined) await cluster.node.close()
      if (bucket !== undefined) await bucket.close()
      submissions.close()
    },
  }
}
