// Compresses old segments in the background to save disk space. It runs in the process that writes the store. The
// engine compresses one segment per call, so a compaction or the program's exit waits for one segment at most.

import { statfs } from 'node:fs/promises'
import { fromNative, hasCode } from '../../core/errors/errors.js'
import { now, type Weak } from '../../core/loop/platform.js'
import { Task } from '../../core/loop/task.js'
import { TIMEOUTS } from '../../core/loop/timeouts.js'
import type { Session } from '../../core/read/session.js'

const CHECK_MS = 1000
/** Each attempt may fill a disk that is nearly full. After this many, the next waits for more room, or for a long time. */
const QUICK_RETRIES = 5
const FULL_DISK_MS = 600_000
const MORE_ROOM_BYTES = 8 << 20

const freeBytesAt = (path: string | undefined): Promise<number> =>
  statfs(path ?? '').then(
    ({ bavail, bsize }) => bavail * bsize,
    () => 0,
  )

/** Runs until the store is closed or collected. It keeps neither the store nor the process alive. */
export function startCompressing(weak: Weak<Session>, afterBytes: number): void {
  const text = `A segment of the store at ${weak.deref()?.path} could not be compressed, and stays as it is:`
  const waiting = { text }
  const listedIn = weak.deref()?.health.conditions
  const task = new Task({ backoff: [CHECK_MS, TIMEOUTS.listedRetry], waiting, listedIn })
  let full: { readonly error: unknown; readonly free: number; readonly until: number } | undefined
  void task.run(async () => {
    const session = weak.deref()
    try {
      if (session?.closed !== false || !session.addon.hasCompressionDue(afterBytes)) return CHECK_MS
      if (
        full &&
        now() < full.until &&
        (await freeBytesAt(session.path)) < full.free + MORE_ROOM_BYTES
      )
        throw full.error
      full = undefined
      return (await session.addon.compressNext(afterBytes)) ? 1 : CHECK_MS
    } catch (error) {
      const isLasting = (task.problem?.failures ?? 0) >= QUICK_RETRIES
      if (isLasting && hasCode(fromNative(error), 'ERR_DISK_FULL'))
        full ??= { error, free: await freeBytesAt(session?.path), until: now() + FULL_DISK_MS }
      throw error
    } finally {
      if (session?.closed !== false) task.stop()
    }
  }, CHECK_MS)
}
