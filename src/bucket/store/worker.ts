// Starts the thread that talks to a bucket, so that hashing and TLS never block the program.

import type { Worker } from 'node:worker_threads'
import { bucketError, closed } from '../../core/errors/errors.js'
import { Conditions } from '../../core/health/conditions.js'
import { warn } from '../../core/health/warnings.js'
import { within } from '../../core/loop/time.js'
import { Link } from '../../threads/link.js'
import { childThreads, startThread, terminateAtExit } from '../../threads/starting.js'
import type { BucketLocation } from '../location.js'
import type { BucketParent, BucketService } from './service.js'

/** How long `end()` waits for a user's module, which may never finish loading, or may block the thread. */
const MODULE_MS = 2000

export interface BucketWorker {
  readonly link: Link<BucketService>
  /** Resolves if the thread dies, for example because a library has left a rejection unhandled. */
  readonly failure: Promise<Error>
  /** Whether the thread has died after loading its own modules, in which case a new thread may succeed. */
  readonly hasCrashed: boolean
  end(): Promise<void>
}

/** Returns a promise that resolves when `reach()` is called, or when the thread exits. */
function milestoneOf(worker: Worker): { reached: Promise<void>; reach(): void } {
  let reach = (): void => {}
  const reached = new Promise<void>((resolve) => {
    reach = () => resolve()
  })
  worker.once('exit', reach)
  return { reached, reach }
}

/** Starts the thread. It keeps the process alive only while a call is waiting for it. */
export function startBucketThread(
  location: BucketLocation,
  parent: Partial<BucketParent>,
  { isUploader = false, conditions = new Conditions() } = {},
): BucketWorker {
  const worker = startThread('bucket', location)
  // A thread for cold reads must outlive the 'exit' listeners, because they may call `appendSync()`.
  if (isUploader) terminateAtExit(worker)
  const [started, finished] = [milestoneOf(worker), milestoneOf(worker)]
  let [hasStarted, hasCrashed] = [false, false]
  const link = new Link<BucketService>(worker, {
    ...parent,
    started() {
      hasStarted = true
      started.reach()
    },
    finished: finished.reach,
    setProblem: ({ cause, problem }: Parameters<BucketParent['setProblem']>[0]) =>
      conditions.set(cause, problem),
  })
  let hasEnded = false
  const failure = new Promise<Error>((resolve) => {
    const fail = (cause: string): void => {
      if (hasEnded) return
      hasEnded = true
      hasCrashed = hasStarted
      const error = bucketError(
        'unreachable',
        `The thread for ${location.label} stopped: ${cause}.`,
      )
      // A user's module can crash the thread. Otherwise only Tetralog's own code runs there.
      if (hasCrashed)
        warn(location.kind === 'module' ? 'TETRALOG_HANDLER_FAILED' : 'TETRALOG_BUG', error.message)
      resolve(error)
      link.fail(error)
    }
    // Fail on 'exit', not on 'error': messages can still arrive after the error, and would make the thread seem alive.
    let cause = 'it exited'
    worker.on('error', (error) => {
      cause = String(error)
    })
    worker.on('exit', () => fail(cause))
  })
  worker.unref()
  link.onWaiting = (isWaiting) => (isWaiting ? worker.ref() : worker.unref())
  // Waits for the thread's loading and file calls, because Node.js leaks a file that a terminated thread was opening.
  async function end(): Promise<void> {
    hasEnded = true
    link.fail(closed())
    link.onWaiting = undefined
    worker.ref()
    link.notify('finish', undefined)
    await started.reached
    if (location.kind === 'module') await within(MODULE_MS, finished.reached, undefined)
    else await finished.reached
    await worker.terminate()
  }
  childThreads.add(end)
  worker.once('exit', () => childThreads.delete(end))
  return {
    link,
    failure,
    get hasCrashed() {
      return hasCrashed
    },
    end,
  }
}
