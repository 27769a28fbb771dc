// Opening of stores that are their own writers, on disk and in memory.
import { AppendQueue } from '../append/append-queue.js'
import type { NodeSettings } from '../arguments/node-options.js'
import type { Opening, Settings, Watching } from '../arguments/store-options.js'
import { joinCluster, openNodeEngine } from '../cluster/open.js'
import { Holders } from '../consume/holders.js'
import {
  type NativeOpening,
  type NativeStore,
  nativeStore,
  type OnOutcomes,
  openNative,
} from '../engine/binding.js'
import { ReadModels } from '../folds/read-models.js'
import { RecentStates } from '../folds/recent-states.js'
import { Turns } from '../folds/turns.js'
import { RetentionRules } from '../forget/retention.js'
import { Locks } from '../loop/locks.js'
import type { MovedTime } from '../loop/manual-time.js'
import { observed } from '../loop/observed-engine.js'
import { systemTime, type Time } from '../loop/time.js'
import { Session } from '../read/session.js'
import { StateLog } from '../state/state-log.js'
import { intoEngine } from '../state/values.js'
import { channels, traced } from '../telemetry.js'
import { CallOrder } from '../writer/call-order.js'
import { CATCH_UP } from '../writer/calls.js'
import { Deduplication } from '../writer/deduplication.js'
import { ownWriter } from '../writer/handlers.js'
import { Submissions } from '../writer/submissions.js'
import { closeStore } from './close.js'
import { explainClosing } from './closing.js'
import { StoreInfo } from './info.js'
import type { OpenStore, OwnModel, WritingStore } from './parts.js'
import { ShutdownSteps } from './shutdown-steps.js'
import { watched } from './watch.js'

const UNWATCHED: Watching = { signal: undefined, onProgress: undefined }

/** Tells listeners of the opening of a directory. They get what it had to do, and no parts of the store. */
export function tracedOpening<T extends OpenStore>(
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
  options: Omit<Opening, 'shared'>,
): Promise<WritingStore> {
  const { node, signal } = options
  const open = await openOwn(options, path, options, systemTime, (opening, onOutcomes) =>
    node === undefined
      ? openNative(path, options, opening, onOutcomes)
      : openNodeEngine(path, options, node, signal, opening, onOutcomes),
  )
  if (node !== undefined) await becomeNode(open, node, options)
  return open
}

/** Lets a store that was opened as a node follow its journal, or closes it. */
export async function becomeNode(
  open: WritingStore,
  node: NodeSettings,
  watching: Watching,
): Promise<void> {
  try {
    await joinCluster(open, node, watching)
  } catch (error) {
    await closeStore(open).catch(() => {})
    throw error
  }
}

export function openMemory(
  options: Settings & { readonly time: MovedTime | undefined },
): Promise<WritingStore> {
  const { time, maxPayloadBytes, segmentMaxBytes } = options
  return openOwn(options, undefined, UNWATCHED, time ?? systemTime, async (_, onOutcomes) => {
    const native = await nativeStore.memory(
      maxPayloadBytes,
      segmentMaxBytes,
      time?.native,
      onOutcomes,
    )
    return time === undefined ? native : observed(native, time)
  })
}

/** Opens an engine, with reports of the progress. One that is open when that is stopped is closed again. */
export function openEngine(
  watching: Watching,
  open: (opening: NativeOpening) => Promise<NativeStore>,
): Promise<NativeStore> {
  return watched(watching, open, async (native) => void (await native.close()))
}

/** Makes the parts that begin empty. */
export function newParts(session: Session, queue: AppendQueue) {
  const shutdown = new ShutdownSteps()
  return {
    turns: new Turns(),
    recentStates: new RecentStates(),
    shutdown,
    order: new CallOrder(session, queue, shutdown),
    ownModels: new Set<OwnModel>(),
    ownConsumers: new Set<string>(),
  }
}

export async function openOwn(
  { maxPayloadBytes, upcast, schemas, readOnly }: Settings,
  path: string | undefined,
  watching: Watching,
  time: Time,
  open: (opening: NativeOpening, onOutcomes: OnOutcomes) => Promise<NativeStore>,
): Promise<WritingStore> {
  const queue = new AppendQueue(maxPayloadBytes, path, schemas)
  const native = await openEngine(watching, (opening) => open(opening, queue.onOutcomes))
  const session = new Session(native, upcast, path)
  queue.attach(native, session.wakeUps)
  const info = new StoreInfo(session)
  const state = new StateLog(session, intoEngine(native), info.isNode)
  const models = new ReadModels(session, state, info, time)
  const retention = new RetentionRules(session, state, info, time, models)
  // A store in memory begins without rules.
  if (path !== undefined) retention.begin()
  const parts: WritingStore = {
    session,
    queue,
    info,
    time,
    state,
    path,
    mayAppend: !readOnly,
    addon: native,
    retention,
    models,
    holders: new Holders(state),
    submissions: new Submissions(() => native.key()),
    snapshotLocks: new Locks(),
    deduplication: new Deduplication(state),
    writer: ownWriter(() => parts),
    ...newParts(session, queue),
  }
  if (info.isNode) session.catchUp = () => parts.writer.call(CATCH_UP, undefined)
  return parts
}
