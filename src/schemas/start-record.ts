// Writes what a store records about a program when that starts.

import type { StoreContext } from '../core/context.js'
import { longWait, Task } from '../core/loop/task.js'
import { within } from '../core/loop/time.js'
import { TIMEOUTS } from '../core/loop/timeouts.js'

/** Waits briefly for the first attempt, because a store must open even if its disk is full or its journal is down. */
export function keepTrying(
  { session }: StoreContext,
  text: string,
  write: () => Promise<void>,
): Promise<void> {
  const task = new Task({
    keeps: 'nothing',
    backoff: [1000, 30_000],
    waiting: longWait(text),
    listedIn: session.health.conditions,
  })
  const attempted = new Promise<void>((resolve) => {
    void task.run(async () => {
      try {
        if (!session.closed) await write()
      } finally {
        resolve()
      }
      task.stop()
      return Number.POSITIVE_INFINITY
    }, 0)
  })
  return within(TIMEOUTS.startRecord, attempted, undefined)
}
