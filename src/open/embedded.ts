// Opens a store whose engine and writer run in this thread, on disk or in memory.

import { resolve } from 'node:path'
import { Locks } from '../base/loop/locks.js'
import { Mutex } from '../base/loop/mutex.js'
import { systemTime, type Time } from '../base/loop/time.js'
import { dateNow, weakRef } from '../base/platform.js'
import { channels, traced } from '../base/telemetry.js'
import { startCompressing } from '../features/compression/compressor.js'
import { ConsumerOwners } from '../features/consumers/ownership/owners.js'
import { PullConsumerRegistry } from '../features/consumers/pull/pull-consumers.js'
import { RetentionRules } from '../features/deletion/retention.js'
import { copyRecorderOf } from '../features/encryption/copy-recorder.js'
import { DeclarationRecord, watchDeclaration } from '../features/encryption/declaration-record.js'
import { ProjectionRegistry } from '../features/folds/projection-registry.js'
import { resumeIndexes } from '../features/indexes/managing.js'
import { startChecks } from '../features/problems/checks.js'
import { AppendQueue } from '../log/append/append-queue.js'
import { reportRecordedAhead } from '../log/append/recorded-time.js'
import { Repeats } from '../log/append/repeats.js'
import { Submissions } from '../log/append/submissions.js'
import { BucketDurability, type BucketLevel } from '../log/bucket-durability.js'
import { CallOrder } from '../log/call-order.js'
import { CATCH_UP } from '../log/calls.js'
import { closeStore } from '../log/close.js'
import { explainClosing } from '../log/closing.js'
import { Contention } from '../log/contention.js'
import type { OwnProjection, StoreContext } from '../log/context.js'
import { DecisionLocks } from '../log/decision-locks.js'
import { Deduplication } from '../log/deduplication.js'
import { StoreInfo } from '../log/info.js'
import { Needs } from '../log/needs.js'
import type { NodeSettings } from '../log/node-settings.js'
import { Session } from '../log/read/session.js'
import { RecentStates } from '../log/recent-states.js'
import { SharedLocks } from '../log/shared-lock.js'
import { ShutdownSteps } from '../log/shutdown-steps.js'
import { StateLog } from '../log/state/state-log.js'
import { changesIntoEngine } from '../log/state/unchanged.js'
import { StoppedProjections } from '../log/stopped-projections.js'
import {
  type NativeOpening,
  type NativeStore,
  nativeStore,
  type OnOutcomes,
} from '../native/binding.js'
import type { SimulatedTime } from '../native/manual-time.js'
import { observed } from '../native/observed-engine.js'
import type { ProgressOptions } from '../native/progress.js'
import { runWithProgress } from '../native/progress.js'
import { beginBackup } from './bucket/backup.js'
import { openFiles } from './bucket/cold.js'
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
