// Compresses old segments in the background to save disk space. It runs in the process that writes the store. The
// engine compresses one segment per call, so a compaction or the program's exit waits for one segment at most.

import { Task } from '../../base/loop/task.js'
import type { Weak } from '../../base/platform.js'
import type { Session } from '../../log/read/session.js'

const CHECK_MS = 1000
/** The delay after a failure doubles up to this limit, because each attempt may fill a disk that is nearly full. */
const MAX_RETRY_MS = 600_000

/** Runs until the store is closed or collected. It keeps neither the store nor the process alive. */
export function startCompressing(weak: Weak<Session>, afterBytes: number): void {
  const text = `A segment of the store at ${weak.deref()?.path} could not be compressed, and stays as it is:`
  const waiting = { text }
  const listedIn = weak.deref()?.health.conditions
  const task = new Task({ backoff: [CHECK_MS, MAX_RETRY_MS], waiting, listedIn })
  void task.run(async () => {
    const session = weak.deref()
    try {
      if (session?.closed !== false || !session.addon.hasCompressionDue(afterBytes)) return CHECK_MS
      return (await session.addon.compressNext(afterBytes)) ? 1 : CHECK_MS
    } finally {
      if (session?.closed !== false) task.stop()
    }
  }, CHECK_MS)
}
