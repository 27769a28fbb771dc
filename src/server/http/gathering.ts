// Lets the appends of concurrent requests share a submission. Each request arrives in a tick of its own, at whose end the queue
// would submit its append alone, and wake the writer for it.
import type { AppendQueue } from '../../core/append/append-queue.js'
import { perProcess, setImmediate } from '../../core/loop/platform.js'

const turn = perProcess((): { end: Promise<void> | undefined } => ({ end: undefined }))

/**
 * Resolves when all requests of this turn of the event loop have been read. Returns undefined if no other append is in
 * progress, so that a lone one is not delayed.
 */
export function gathered(queue: AppendQueue): Promise<void> | undefined {
  if (queue.size > 0)
    turn.end ??= new Promise((resolve) => {
      setImmediate(() => {
        turn.end = undefined
        resolve()
      })
    })
  return turn.end
}
