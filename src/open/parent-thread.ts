// The thread that has started this one.
import process from 'node:process'
import { type MessagePort, parentPort } from 'node:worker_threads'
import type { ThreadWarning } from './threads.js'

export const parent = parentPort as MessagePort

// Node.js prints warnings by a listener of its own.
process
  .removeAllListeners('warning')
  .on('warning', ({ message, name, code }: NodeJS.ErrnoException) => {
    parent.postMessage({ warning: { message, name, code } } satisfies ThreadWarning)
  })

/** Resolves when the parent says something, which is that this thread is to end. Until then the thread stays alive. */
export const toldToEnd: Promise<void> = new Promise((resolve) => {
  parent.once('message', () => {
    // Closing waits for things that keep no thread alive.
    parent.on('message', () => {})
    resolve()
  })
})

/** Ends the thread with its last word. */
export function end(last: object): never {
  parent.postMessage(last)
  return process.exit()
}
