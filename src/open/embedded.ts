// Opens a store whose engine and writer run in this thread, on disk or in memory.

import { openFiles } from '../bucket/store/cold.js'
import { CATCH_UP } from '../cluster/interface/calls.js'
import type { NodeSettings } from '../cluster/interface/node-settings.js'
import {
  type NativeOpening,
  type NativeStore,
  nativeStore,
  type OnOutcomes,
} from '../core/addon/binding.js'
import type { ProgressOptions } from '../core/addon/progress.js'
import { runWithProgress } from '../core/addon/progress.js'
import { closeStore } from '../core/close.js'
import { explainClosing } from '../core/closing-directories.js'
import type { StoreContext, WriterContext } from '../core/context.js'
import { channels, traced } from '../core/health/telemetry.js'
import { weakRef } from '../core/loop/platform.js'
import { systemTime, type Time } from '../core/loop/time.js'
import { openAsWriter } from '../core/open.js'
import { startCompressing } from '../deletion/compaction/compressor.js'
import { retentionRules } from '../deletion/retention/retention.js'
import { resumeIndexes } from '../indexes/managing.js'
import { protection } from '../integrity/options.js'
import { declarationRecord, watchDeclaration } from '../personal/declaring/declaration-record.js'
import { startChecks } from '../problems/checks.js'
import type { SimulatedTime } from '../testing/time/manual-time.js'
import { observed } from '../testing/time/observed-engine.js'
import { beginBackup } from './bucket/backup.js'
import { hasEarlierFormat } from './format.js'
import { joinCluster, openNodeEngine } from './node.js'
import type { EngineOptions, OpenOptions } from './options.js'
import { PARTS, WRITER_CALLS } from './parts.js'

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
): Promise<WriterContext> {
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
  if (!options.readOnly) await declarationRecord(context).recover()
  if (isUpgrade) await retentionRules(context).noteUpgrade()
  startChecks(context)
  return context
}

/** Makes a store that was opened as a node follow its journal. Closes the store if that fails. */
export async function becomeNode(
  context: WriterContext,
  node: NodeSettings,
  progressOptions: ProgressOptions,
): Promise<void> {
  try {
    await joinCluster(context, node, progressOptions)
    await declarationRecord(context).reload()
  } catch (error) {
    await closeStore(context).catch(() => {})
    throw error
  }
}

export async function openMemory(
  options: EngineOptions & { readonly time: SimulatedTime | undefined },
): Promise<WriterContext> {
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

/** Opens an engine with `open`, and builds the context around it. `path` is undefined for an in-memory store. */
export async function openOwn(
  { maxPayloadBytes, upcast, schemas, readOnly, integrity, compressAfterBytes }: EngineOptions,
  path: string | undefined,
  progressOptions: ProgressOptions,
  time: Time,
  open: (opening: NativeOpening, onOutcomes: OnOutcomes) => Promise<NativeStore>,
): Promise<WriterContext> {
  const context = await openAsWriter(
    {
      path,
      time,
      readOnly,
      maxPayloadBytes,
      upcast,
      schemas,
      parts: PARTS,
      handlers: WRITER_CALLS,
    },
    (onOutcomes) => openEngine(progressOptions, (opening) => open(opening, onOutcomes)),
  )
  const { session, info, writer, addon } = context
  protection.set(context, integrity)
  if (addon.changedDeclaration(0) !== null)
    await declarationRecord(context)
      .open()
      .catch(async (error: unknown) => {
        await closeStore(context).catch(() => {})
        throw error
      })
  if (readOnly) watchDeclaration(weakRef(context))
  else if (path !== undefined) resumeIndexes(context)
  if (compressAfterBytes !== undefined) startCompressing(weakRef(session), compressAfterBytes)
  if (info.isNode) session.catchUp = (purpose) => writer.call(CATCH_UP, purpose)
  return context
}
