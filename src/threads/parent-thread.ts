// A worker thread's connection to the thread that started it.
import process from 'node:process'
import { getEnvironmentData, type MessagePort, parentPort } from 'node:worker_threads'
import { thread } from '../core/health/conditions.js'
import { childThreads, type ThreadWarning } from './starting.js'

export const parent = parentPort as MessagePort

/** Tests set this for the threads that they start, so that those commit lone appends on a slow machine too. */
export const quickCommitMs = getEnvironmentData('tetralog.quickCommitMs') as number | undefined

thread.isOfStore = true

// Replaces the listener with which Node.js prints warnings, so that they are emitted in the program's thread instead.
process
  .removeAllListeners('warning')
  .on('warning', ({ message, name, code }: NodeJS.ErrnoException) => {
    parent.postMessage({ warning: { message, name, code } } satisfies ThreadWarning)
  })

/** Resolves at the parent's first message, which asks this thread to end. Until then the thread stays alive. */
export const endRequested: Promise<void> = new Promise((resolve) => {
  parent.once('message', () => {
    // This listener keeps the thread alive while it closes, because what closing waits for does not.
    parent.on('message', () => {})
    resolve()
  })
})

/** Sends a final message, and ends the thread. */
export async function end(last: object): Promise<never> {
  parent.postMessage(last)
  await Promise.all([...childThreads].map((endChild) => endChild()))
  return process.exit()
}
