// Opening of stores, on disk and in memory.
import { AppendQueue } from '../append/append-queue.js'
import type { Settings, Watching } from '../arguments/store-options.js'
import type { LogConsumer } from '../consume/consumer.js'
import { type NativeOpening, type NativeStore, nativeStore } from '../engine/binding.js'
import { ReadModels } from '../folds/read-models.js'
import { RecentStates } from '../folds/recent-states.js'
import { Turns } from '../folds/turns.js'
import { RetentionRules } from '../forget/retention.js'
import type { MovedTime } from '../loop/manual-time.js'
import { observed } from '../loop/observed-engine.js'
import { systemTime, type Time } from '../loop/time.js'
import { platform } from '../platform.js'
import { Session } from '../read/session.js'
import { StateLog } from '../state/state-log.js'
import { channels, traced } from '../telemetry.js'
import { explainClosing } from './closing.js'
import { StoreInfo } from './info.js'
import { ShutdownSteps } from './shutdown-steps.js'
import { watched } from './watch.js'

/** The parts of an open store. */
export interface OpenStore {
  readonly session: Session
  readonly queue: AppendQueue
  readonly info: StoreInfo
  /** The clock and timers of everything above the log. */
  readonly time: Time
  readonly turns: Turns
  readonly recentStates: RecentStates
  /** Small durable values by name. */
  readonly state: StateLog
  readonly retention: RetentionRules
  readonly models: ReadModels
  /** The parts that have to end before the log closes. */
  readonly shutdown: ShutdownSteps
  /** Called before a compaction removes events, by which it could be told whom a deletion concerns. */
  readonly beforeCompaction: Set<() => Promise<void>>
  /** Consumers by name. The name of one that starts, or is being changed, is there without it. */
  readonly consumers: Map<string, LogConsumer | undefined>
  /** The directory; undefined for a store in memory. */
  readonly path: string | undefined
}

const UNWATCHED: Watching = { signal: undefined, onProgress: undefined }

export function openDirectory(path: string, options: Settings & Watching): Promise<OpenStore> {
  const openNative = (queue: AppendQueue, opening: NativeOpening): Promise<NativeStore> =>
    nativeStore.open(
      path,
      options.durability,
      options.readOnly,
      options.create,
      options.fsyncIntervalMs,
      options.fsyncEventCount,
      options.maxInFlightBytes,
      options.maxPayloadBytes,
      options.segmentMaxBytes,
      options.networkFileSystem,
      opening,
      queue.onOutcomes,
    )
  let opened: OpenStore | undefined
  const { readOnly } = options
  // Listeners get what the opening had to do, and no parts of the store.
  const opening = traced(channels.opening, { path, readOnly }, async () => {
    const parts = await explainClosing(path, () =>
      open(options, path, options, systemTime, openNative),
    )
    opened = parts
    return parts.info.recovery
  })
  return opening.then(() => opened as OpenStore)
}

export function openMemory(
  options: Settings & { readonly time: MovedTime | undefined },
): Promise<OpenStore> {
  const { time } = options
  return open(options, undefined, UNWATCHED, time ?? systemTime, async (queue) => {
    const { maxPayloadBytes, segmentMaxBytes } = options
    const { onOutcomes } = queue
    const native = await nativeStore.memory(
      maxPayloadBytes,
      segmentMaxBytes,
      time?.native,
      onOutcomes,
    )
    return time === undefined ? native : observed(native, time)
  })
}

async function open(
  { maxPayloadBytes, upcast, schemas }: Settings,
  path: string | undefined,
  watching: Watching,
  time: Time,
  openNative: (queue: AppendQueue, opening: NativeOpening) => Promise<NativeStore>,
): Promise<OpenStore> {
  const queue = new AppendQueue(maxPayloadBytes, path, schemas)
  const discard = async (native: NativeStore): Promise<void> => {
    await native.close()
  }
  const native = await watched(watching, (opening) => openNative(queue, opening), discard)
  // Windows cannot remove files that are in use, so events must not keep any.
  const session = new Session(native, upcast, path, platform === 'win32' && path !== undefined)
  queue.attach(native, session.wakeUps)
  const [info, state] = [new StoreInfo(session), new StateLog(session, native)]
  const [turns, recentStates] = [new Turns(), new RecentStates()]
  const [shutdown, consumers] = [new ShutdownSteps(), new Map<string, LogConsumer>()]
  const models = new ReadModels(session, state, info, time)
  const retention = new RetentionRules(session, state, info, time, models)
  // A store in memory begins without rules.
  if (path !== undefined) retention.begin()
  const beforeCompaction = new Set<() => Promise<void>>()
  const above = { time, turns, recentStates, state, retention, models, shutdown, consumers }
  return { session, queue, info, path, beforeCompaction, ...above }
}
