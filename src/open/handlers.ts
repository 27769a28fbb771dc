// Binds each declared call to its handler. A call runs as a whole where the store is written, because the locks are there.

import { fromNative, invalidArgument } from '../base/errors.js'
import { parseJson } from '../base/platform.js'
import { FORWARD, REMOVE_NODE } from '../cluster/calls.js'
import type { Cluster } from '../cluster/cluster.js'
import { answerForwarded, FORWARD_PULL } from '../cluster/pull-forwarder.js'
import { removeNodeHere } from '../cluster/removal.js'
import * as consumerCalls from '../features/consumers/calls.js'
import * as consumers from '../features/consumers/managing.js'
import { noteHandover } from '../features/consumers/ownership/handover.js'
import { consumerInfos } from '../features/consumers/progress.js'
import * as pullCalls from '../features/consumers/pull/calls.js'
import * as deletionCalls from '../features/deletion/calls.js'
import { compactHere } from '../features/deletion/compact.js'
import { deleteHere, dryRunHere, undeleteHere } from '../features/deletion/delete.js'
import { retentionRule } from '../features/deletion/retention-options.js'
import { bindVault, readBinding, replaceBinding } from '../features/encryption/binding-record.js'
import * as bindingCalls from '../features/encryption/calls.js'
import { ENVELOPE_BOUND, envelopeBoundHere } from '../features/encryption/envelope-bound.js'
import * as foldCalls from '../features/folds/calls.js'
import { runModel } from '../features/folds/running-model.js'
import { saveModel, saveState } from '../features/folds/saving.js'
import * as indexCalls from '../features/indexes/calls.js'
import { awaitIndex, declareIndex, deleteIndex, listIndexes } from '../features/indexes/managing.js'
import { deleteSnapshots } from '../features/snapshots/snapshots.js'
import * as logCalls from '../log/calls.js'
import { appendHere } from '../log/own-append.js'
import { CONSISTENCY, INCLUSION, TREE_HEAD } from '../log/proofs/calls.js'
import { withTree } from '../log/proofs/tree.js'
import { checkFilters } from '../log/read/filter.js'
import { setValues } from '../log/set-values.js'
import { DELETE_SNAPSHOTS, SET_VALUES } from '../log/state/calls.js'
import { unconfigured } from '../log/upload.js'
import type { Call, CallDeclaration, Effect, Writer } from '../log/writer.js'
import type { StoreStats } from '../types/index.js'
import type { EmbeddedContext } from './context.js'

interface Handler {
  readonly declared: CallDeclaration<never, unknown, never>
  run(open: EmbeddedContext, args: never, call: never): Promise<unknown>
}

const handle = <Args, Result, C>(
  declared: CallDeclaration<Args, Result, C>,
  run: (open: EmbeddedContext, args: NoInfer<Args>, call: NoInfer<C>) => Promise<NoInfer<Result>>,
): readonly [string, Handler] => [declared.name, { declared, run }]

/** Binds a call that takes effect once. `finish` ends the work after the effect, if the first attempt may not have. */
const handleOnce = <Args, Result, C extends Call<never>>(
  declared: CallDeclaration<Args, Result, C>,
  run: (open: EmbeddedContext, args: Args, effect: Effect, call: C) => Promise<NoInfer<Result>>,
  finish?: (open: EmbeddedContext, args: Args) => Promise<void>,
): readonly [string, Handler] =>
  handle(declared, async (open, args, call) => {
    const result = await open.deduplication.run(call.retry, (effect) =>
      run(open, args, effect, call).catch((error: unknown) => Promise.reject(fromNative(error))),
    )
    if (call.isRepeated) await finish?.(open, args)
    return result
  })

function clusterOf({ cluster }: EmbeddedContext): Cluster {
  if (cluster === undefined) throw invalidArgument('store', 'is not a cluster node')
  return cluster
}

/** Programs set their rules, indexes and consumers at each start, also while the journal is unavailable. An unchanged one needs none. */
async function catchUpIfPossible(cluster: Cluster | undefined): Promise<void> {
  if (cluster?.node.failure === undefined) await cluster?.node.catchUp()
}

async function sync(open: EmbeddedContext): Promise<void> {
  if (open.cluster !== undefined) {
    // An append of nothing has its outcome after all before it, when the copy has what the journal has.
    await appendHere(open, []).catch((error: Error) => {
      throw Object.assign(error, { written: false })
    })
  }
  await open.addon.sync()
}

/** All calls of a writer, by their names. */
export const WRITER_CALLS: ReadonlyMap<string, Handler> = new Map([
  handle(logCalls.APPEND_CALL, (open, submission) => open.submissions.append(submission)),
  handle(logCalls.SYNC, sync),
  handle(logCalls.UPLOAD, async (open) => {
    if (open.bucket === undefined) throw unconfigured()
    await sync(open)
    await open.bucket.upload()
  }),
  handle(logCalls.CATCH_UP, async ({ cluster }) => cluster?.node.catchUp()),
  handle(
    logCalls.CLUSTER_STATS,
    async ({ cluster, damagedNode }) => cluster?.stats() ?? damagedNode,
  ),
  handle(logCalls.SAVED_INDEX, async ({ cluster }) => cluster?.savedIndex),
  handle(logCalls.NOTE_BACKUP, (open, appliedIndex) => clusterOf(open).noteBackup(appliedIndex)),
  handle(logCalls.WRITER_STATS, async ({ addon, bucket }) => {
    const { syncedPosition, pendingBytes } = parseJson(await addon.stats()) as StoreStats
    return { syncedPosition, pendingBytes, ...(bucket && { bucket: bucket.stats() }) }
  }),
  handle(FORWARD, (open, forwarded) => clusterOf(open).validate(forwarded)),
  handleOnce(REMOVE_NODE, (open, id, effect) =>
    removeNodeHere(clusterOf(open).members, id, effect),
  ),

  handle(TREE_HEAD, async (open, size) => {
    // A head that is about to be signed must not be at the mercy of an older state/. If this fails, retention warns of it.
    if (size === undefined && !open.info.isNode) await open.retention.anchor().catch(() => {})
    return withTree(open, (addon) => addon.treeHead(size))
  }),
  handle(INCLUSION, (open, [position, size]) =>
    withTree(open, (addon) => addon.proveEvent(position, size)),
  ),
  handle(CONSISTENCY, (open, [from, to]) =>
    withTree(open, (addon) => addon.proveConsistency(from, to)),
  ),

  handle(bindingCalls.READ_BINDING, readBinding),
  handle(bindingCalls.BIND_VAULT, bindVault),
  handle(bindingCalls.ACCEPT_VAULT, replaceBinding),

  handleOnce(SET_VALUES, setValues),
  handleOnce(DELETE_SNAPSHOTS, deleteSnapshots),

  handleOnce(deletionCalls.DELETE, deleteHere),
  handleOnce(deletionCalls.DELETE_V2, deleteHere),
  handle(deletionCalls.DELETE_DRY_RUN, dryRunHere),
  handle(deletionCalls.DELETE_V2_DRY_RUN, dryRunHere),
  handleOnce(deletionCalls.UNDELETE, undeleteHere),
  handleOnce(deletionCalls.COMPACT, async (open, compaction, effect, call) => {
    const compacted = await compactHere(open, compaction, call)
    // Without the record, as on a full disk, a retry compacts once more.
    await effect.commit([], compacted).catch(() => {})
    return compacted
  }),
  handleOnce(
    deletionCalls.SET_RULE,
    async ({ retention, cluster }, rule, effect) => {
      await catchUpIfPossible(cluster)
      await retention.set(retentionRule(rule), effect)
    },
    ({ retention }, { name }) => retention.apply(name),
  ),
  handle(deletionCalls.RULE_DRY_RUN, ({ retention }, rule, { signal }) =>
    retention.count(retentionRule(rule), signal),
  ),
  handleOnce(deletionCalls.DELETE_RULE, ({ retention }, name, effect) =>
    retention.delete(name, effect),
  ),

  handleOnce(indexCalls.DECLARE_INDEX, async (open, index, effect) => {
    await catchUpIfPossible(open.cluster)
    await declareIndex(open, index, effect)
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
  handle(foldCalls.RUN_MODEL, runModel),
  handle(foldCalls.BEGIN_MODEL, ({ models }, start) =>
    models.begin({ ...start, filters: checkFilters(start.filters, 'over') }),
  ),
  handle(foldCalls.SAVE_MODEL, saveModel),
  handle(foldCalls.TOUCH_MODEL, ({ models }, key) => models.records.touch(key)),
  handle(foldCalls.REFUSE_LOST_STATE, async ({ models }, { key, hasState }) => {
    const loss = await models.lossOf(key, hasState)
    if (loss !== undefined) throw loss
  }),

  handle(consumerCalls.HOLD_CONSUMER, consumers.hold),
  handle(consumerCalls.SAVE_CONSUMER, consumers.save),
  handle(consumerCalls.COMMIT_CONSUMER, consumers.save),
  handle(
    consumerCalls.READ_CLOCK,
    async ({ time, cluster }) => cluster?.members.trustedTime ?? time.now(),
  ),
  handle(consumerCalls.FLUSH_CONSUMER, consumers.flush),
  handle(consumerCalls.NOTE_HANDOVER, noteHandover),
  handle(consumerCalls.SAVE_CONSUMERS, consumers.saveAll),
  handle(consumerCalls.AWAIT_CONSUMER, consumers.awaitPosition),
  handle(consumerCalls.GET_CONSUMER, async (open, name) => (await consumerInfos(open, [name]))[0]),
  handle(consumerCalls.GET_CONSUMERS, consumerInfos),
  handle(consumerCalls.LIST_PARKED, consumers.parked),
  handleOnce(consumerCalls.RETRY_PARKED, consumers.retry),
  handleOnce(consumerCalls.SKIP_PARKED, consumers.skip),
  handleOnce(consumerCalls.RESET_CONSUMER, consumers.reset),
  handleOnce(consumerCalls.DELETE_CONSUMER, consumers.remove),

  ...[pullCalls.CREATE_CONSUMER, pullCalls.CREATE_TIMED].map((create) =>
    handle(create, async ({ pullConsumers, cluster }, definition) => {
      await catchUpIfPossible(cluster)
      await pullConsumers.create(definition)
    }),
  ),
  handle(pullCalls.RECEIVE, ({ pullConsumers }, given, call) =>
    pullConsumers.receive(given, call.signal),
  ),
  ...[pullCalls.SETTLE, pullCalls.SETTLE_DEFERRING].map((settle) =>
    handle(settle, ({ pullConsumers }, given, call) => pullConsumers.settle(given, call.signal)),
  ),
  handle(FORWARD_PULL, (open, given, call) =>
    answerForwarded(open, clusterOf(open), given, call.signal),
  ),
  handle(ENVELOPE_BOUND, (open, _, call) => envelopeBoundHere(open, call)),
])

/** Returns the writer of a store that is written in this thread, or only read. */
export function ownWriter(openOf: () => EmbeddedContext): Writer {
  return {
    isOverRpc: false,
    async call({ name, decides }, args, call) {
      const { run } = WRITER_CALLS.get(name) as Handler
      const open = openOf()
      try {
        if (decides && open.cluster !== undefined) await open.cluster.node.catchUp()
        return (await run(open, args as never, (call ?? {}) as never)) as never
      } catch (error) {
        throw fromNative(error)
      }
    },
    beginClosing() {
      openOf().retention.close()
      openOf().cluster?.node.beginClosing()
    },
    async close() {
      const { cluster, bucket, submissions } = openOf()
      if (cluster !== undefined) await cluster.node.close()
      if (bucket !== undefined) await bucket.close()
      submissions.close()
    },
  }
}
