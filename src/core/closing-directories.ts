// Tracks the directories of stores that this thread is closing. If opening one of them fails on its lock, the program
// probably forgot to await close(), and the error can say so.
import { resolve } from 'node:path'
import { stillClosing } from './errors/errors.js'
import { perProcess } from './loop/platform.js'

const closing = perProcess(() => new Set<string>())

/** Records that a writer's directory is in use until `closed` settles. */
export function noteClosing(directory: string, closed: Promise<void>): void {
  const path = resolve(directory)
  closing.add(path)
  const unregister = (): void => void closing.delete(path)
  closed.then(unregister, unregister)
}

/** Runs `open`, and explains an ERR_LOCKED that is caused by a store that this thread is still closing. */
export async function explainClosing<T>(directory: string, open: () => Promise<T>): Promise<T> {
  const path = resolve(directory)
  // Checked first, because closing may have finished by the time the error arrives.
  const wasClosing = closing.has(path)
  try {
    return await open()
  } catch (error) {
    const { code } = error as { readonly code?: unknown }
    throw code === 'ERR_LOCKED' && (wasClosing || closing.has(path)) ? stillClosing(path) : error
  }
}
