// Frees the disk space of files that a compaction has replaced. Such files stay open until V8 collects the source that
// refers to them, so this file releases long-lived references, and then provokes garbage collections.

import { finalizationRegistry, pause, provokeCollection, type Weak } from '../loop/platform.js'
import { resultBudget } from '../loop/turn-budget.js'
import type { SharedSource } from './source.js'

/** A long-lived reader, such as a follower, that can release the files that its events keep open. */
export interface FileHolder {
  releaseFiles(): void
  /**
   * Makes events that were already delivered independent of those files. Resolves with false if it must be tried again
   * later.
   */
  detachEvents(): Promise<boolean>
}

type Holders = readonly Weak<FileHolder>[]

/**
 * The delay before each attempt to provoke a garbage collection. The later delays outlast a read that waits for a slow
 * bucket. If the source survives the last attempt, the program must be holding events.
 */
const PAUSES_MS = [0, 500, 2000, 8000, 8000, 16_000, 32_000, 64_000]

const collected = finalizationRegistry<{ isCollected: boolean }>((tracker) => {
  tracker.isCollected = true
})

export async function retire(source: SharedSource, holders: Holders): Promise<void> {
  for (const weak of holders) {
    if (resultBudget.isSpent()) await resultBudget.nextTurn()
    weak.deref()?.releaseFiles()
  }
  source.retire()
  const tracker = { isCollected: false }
  collected.register(source, tracker)
  void collect(holders, tracker)
}

/**
 * Provokes garbage collections until the source is collected. This function must not refer to the source, or it would
 * keep the source alive itself.
 */
async function collect(holders: Holders, tracker: { isCollected: boolean }): Promise<void> {
  let left = holders
  for (const ms of PAUSES_MS) {
    await pause(ms)
    if (tracker.isCollected) return
    // Only a collection reveals which events are still alive. They are detached here, and the next collection frees the
    // files.
    left = await detachEvents(left)
    await pause(0)
    provokeCollection()
  }
}

/** Asks each holder to detach its events, and returns the holders that must be asked again. */
async function detachEvents(holders: Holders): Promise<Holders> {
  const left: Weak<FileHolder>[] = []
  for (const weak of holders) if ((await weak.deref()?.detachEvents()) === false) left.push(weak)
  return left
}
