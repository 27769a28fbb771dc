// Opens a store whose engine and writer run in this thread, on disk or in memory.

import { resolve } from 'node:path'
import { openFiles } from '../bucket/store/cold.js'
import { BucketDurability, type BucketLevel } from '../bucket/store/durability.js'
import type { NodeSettings } from '../cluster/interface/node-settings.js'
import { ConsumerOwners } from '../consumers/ownership/owners.js'
import { PullConsumerRegistry } from '../consumers/pull/pull-consumers.js'
import {
  type NativeOpening,
  type NativeStore,
  nativeStore,
  type OnOutcomes,
} from '../core/addon/binding.js'
import type { ProgressOptions } from '../core/addon/progress.js'
import { runWithProgress } from '../core/addon/progress.js'
import { AppendQueue } from '../core/append/append-queue.js'
import { Repeats } from '../core/append/repeats.js'
import { CATCH_UP } from '../core/calls/calls.js'
import { CallOrder } from '../core/calls/order.js'
import { closeStore } from '../core/close.js'
import { explainClosing } from '../core/closing.js'
import type { OwnProjection, StoreContext } from '../core/context.js'
import { reportRecordedAhead } from '../core/health/recorded-time.js'
import { channels, traced } from '../core/health/telemetry.js'
import { StoreInfo } from '../core/info.js'
import { Locks } from '../core/loop/locks.js'
import { Mutex } from '../core/loop/mutex.js'
import { dateNow, weakRef } from '../core/loop/platform.js'
import { systemTime, type Time } from '../core/loop/time.js'
import { Session } from '../core/read/session.js'
import { ShutdownSteps } from '../core/shutdown-steps.js'
import { StateLog } from '../core/state/state-log.js'
import { changesIntoEngine } from '../core/state/unchanged.js'
import { startCompressing } from '../deletion/compaction/compressor.js'
import { RetentionRules } from '../deletion/retention/retention.js'
import { Contention } from '../folds/commands/contention.js'
import { DecisionLocks } from '../folds/commands/decision-locks.js'
import { SharedLocks } from '../folds/commands/shared-lock.js'
import { Needs } from '../folds/needs.js'
import { ProjectionRegistry } from '../folds/projections/registry.js'
import { StoppedProjections } from '../folds/projections/stopped-projections.js'
import { RecentStates } from '../folds/recent-states.js'
import { resumeIndexes } from '../indexes/managing.js'
import { copyRecorderOf } from '../personal/declaring/copy-recorder.js'
import { DeclarationRecord, watchDeclaration } from '../personal/declaring/declaration-record.js'
import { startChecks } from '../problems/checks.js'
import { Deduplication } from '../remote/deduplication.js'
import { Submissions } from '../remote/submissions.js'
import type { SimulatedTime } from '../testing/time/manual-time.js'
import { observed } from '../testing/time/observed-engine.js'
import { beginBackup } from './bucket/backup.js'
import type { EmbeddedContext } from './context.js'
import { hasEarlierFormat } from './format.js'
import { ownWriter } from './handlers.js'
import { joinCluster, openNodeEngine } from './node.js'
import type { EngineOptions, OpenOptions } from './options.js'

const NO_PROGRESS: ProgressOptions = { signal: undefined, onProgress: undefined }

/** Traces `open` on the diagnostics channel. Subscribers get the recovery report, not the store's context. */
export function tracedOpening<T extends StoreContext>(
  path: string,
  readOnly: boolean,
  open: () => Promise<T>,
): Promise<T> {
  let opened: T | undefined
  const opening = traced(channels.opening, { path, readOnly }, async () => {
    opened = await explainClosing(path, open)
    return opened.info.recovery
  })
  return opening.then(() => opened as T)
}

export async function openDirectory(
  path: string,
  options: Omit<OpenOptions, 'shared'>,
): Promise<EmbeddedContext> {
  const { node, signal } = options
  const isUpgrade = !options.readOnly && (await hasEarlierFormat(path))
  const context = await openOwn(options, path, options, systemTime, (opening, onOutcomes) =>
    node === undefined
      ? openFiles(path, options, opening, onOutcomes)
      : openNodeEngine(path, options, node, signal, opening, onOutcomes),
  )
  // The backup starts first, because a node may compact while it catches up, and that must reach the bucket.
  if (!options.readOnly) await beginBackup(context, options.bucket, signal)
  if (node !== undefined) await becomeNode(context, node, options)
  if (!options.readOnly) await context.declaration.recover()
  if (isUpgrade) await context.retention.noteUpgrade()
  startChecks(context)
  return context
}

/** Makes a store that was opened as a node follow its journal. Closes the store if that fails. */
export async function becomeNode(
  context: EmbeddedContext,
  node: NodeSettings,
  progressOptions: ProgressOptions,
): Promise<void> {
  try {
    await joinCluster(context, node, progressOptions)
    await context.declaration.reload()
  } catch (error) {
    await closeStore(context).catch(() => {})
    throw error
  }
}

export async function openMemory(
  options: EngineOptions & { readonly time: SimulatedTime | undefined },
): Promise<EmbeddedContext> {
  const { time, maxPayloadBytes, segmentMaxBytes, integrity } = options
  const context = await openOwn(
    options,
    undefined,
    NO_PROGRESS,
    time ?? systemTime,
    async (_, onOutcomes) => {
      const native = await nativeStore.memory(
        maxPayloadBytes,
        segmentMaxBytes,
        time?.native,
        onOutcomes,
        integrity,
      )
      return time === undefined ? native : observed(native, time)
    },
  )
  startChecks(context)
  return context
}

/** Opens an engine with progress reports. If it opens despite an abort, it is closed again. */
export function openEngine(
  progressOptions: ProgressOptions,
  open: (opening: NativeOpening) => Promise<NativeStore>,
): Promise<NativeStore> {
  return runWithProgress(progressOptions, open, async (native) => void (await native.close()))
}

/** Creates the members that every kind of context starts with. */
export function newContext(
  { session, queue, writer, info }: Pick<StoreContext, 'session' | 'queue' | 'writer' | 'info'>,
  bucketLevel: () => BucketLevel,
  isLimited = false,
) {
  const shutdown = new ShutdownSteps()
  const durability = new BucketDurability({ writer, shutdown, info }, bucketLevel)
  const needs = new Needs({ writer, info, shutdown })
  queue.durability = durability
  queue.needs = needs
  queue.onRecordedAhead = (seconds) =>
    reportRecordedAhead(session.health.conditions, seconds, session.path)
  queue.reviewWith(new Repeats(session, queue.schemas))
  queue.copyRecorder = copyRecorderOf({ session, queue, writer }, isLimited)
  session.follow(queue.declarations)
  session.requiredFields = queue.schemas?.requiredFields
  queue.session = session
  return {
    durability,
    needs,
    openedAt: dateNow(),
    decisionLocks: new DecisionLocks(),
    contention: new Contention(),
    recentStates: new RecentStates(),
    shutdown,
    order: new CallOrder(session, queue, shutdown),
    ownProjections: new Set<OwnProjection>(),
    stoppedProjections: new StoppedProjections(session.health.conditions),
    ownConsumers: new Map(),
  }
}

/** Opens an engine with `open`, and builds the context around it. `path` is undefined for an in-memory store. */
export async function openOwn(
  { maxPayloadBytes, upcast, schemas, readOnly, integrity, compressAfterBytes }: EngineOptions,
  path: string | undefined,
  progressOptions: ProgressOptions,
  time: Time,
  open: (opening: NativeOpening, onOutcomes: OnOutcomes) => Promise<NativeStore>,
): Promise<EmbeddedContext> {
  const queue = new AppendQueue(maxPayloadBytes, path, schemas)
  const native = await openEngine(progressOptions, (opening) => open(opening, queue.onOutcomes))
  const session = new Session(native, upcast, path)
  queue.attach(native, session.wakeUps)
  const info = new StoreInfo(session)
  // A node's own values may be outdated, so it cannot tell that a write changes nothing.
  const skipsUnchanged = (): boolean => context.bucket !== undefined && !info.isNode
  const state = new StateLog(session, changesIntoEngine(native, skipsUnchanged), info.isNode)
  const projections = new ProjectionRegistry(session, state, info, time)
  const retention = new RetentionRules(session, state, info, time, projections)
  const writer = ownWriter(() => context)
  const bucketLevel = (): BucketLevel =>
    context.bucket && (context.bucket.isDefaultDurability ? 'default' : 'optional')
  const fresh = newContext({ session, queue, writer, info }, bucketLevel)
  const context: EmbeddedContext = {
    session,
    queue,
    info,
    time,
    state,
    path,
    directory: path && resolve(path),
    maySaveState: !readOnly,
    integrity,
    addon: native,
    retention,
    projections,
    owners: new ConsumerOwners(state),
    pullConsumers: new PullConsumerRegistry(() => context),
    declaration: new DeclarationRecord(() => context),
    submissions: new Submissions(() => native.key()),
    sharedLocks: new SharedLocks(fresh.contention),
    snapshotLocks: new Locks(),
    treeLock: new Mutex(),
    indexLock: new Mutex(),
    deduplication: new Deduplication(state),
    writer,
    ...fresh,
  }
  if (native.changedDeclaration(0) !== null)
    await context.declaration.open().catch(async (error: unknown) => {
      await closeStore(context).catch(() => {})
      throw error
    })
  if (readOnly) watchDeclaration(weakRef(context))
  else if (path !== undefined) resumeIndexes(context)
  if (compressAfterBytes !== undefined) startCompressing(weakRef(session), compressAfterBytes)
  if (info.isNode) session.catchUp = (purpose) => context.writer.call(CATCH_UP, purpose)
  return context
}
