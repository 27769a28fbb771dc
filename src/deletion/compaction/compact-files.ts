// Runs the engine's compaction of the log's files.

import type { NativeCompaction } from '../../core/addon/binding.js'
import { runWithProgress } from '../../core/addon/progress.js'
import { channels, traced } from '../../core/health/telemetry.js'
import { parseJson } from '../../core/loop/platform.js'
import type { Session } from '../../core/read/session.js'
import type { Progress } from '../../types/index.js'
import type { CompactionResult } from '../calls.js'

interface PurgeOptions {
  readonly dryRun?: boolean
  readonly signal?: AbortSignal | undefined
  readonly onProgress?: ((progress: Progress) => void) | undefined
}

/** For each engine, how many old files its last compaction could not remove. */
export const filesLeft = new WeakMap<object, number>()

/** Purges expired events from the files in which they take up a large share. */
export function compactExpired(session: Session): Promise<CompactionResult> {
  const { path } = session
  return traced(channels.compaction, { path }, () => compactFiles(session, 'expired', 0))
}

export async function compactFiles(
  session: Session,
  what: NativeCompaction,
  deletionEpoch: number,
  { dryRun = false, signal, onProgress }: PurgeOptions = {},
): Promise<CompactionResult> {
  const report = ({ bytes, share }: Progress): void => {
    // Release the replaced files now, or they would take up space until the compaction ends.
    session.renewSource()
    onProgress?.({ bytes, share })
  }
  const text = await runWithProgress(
    { signal, onProgress: report },
    (opening) => session.addon.compact(what, deletionEpoch, dryRun, opening),
    async () => {},
  )
  session.renewSource()
  const compacted = parseJson(text) as CompactionResult
  if (!dryRun) filesLeft.set(session.addon, compacted.filesLeft ?? 0)
  return compacted
}
