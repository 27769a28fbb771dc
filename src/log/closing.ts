// Directories of stores that this thread is closing. Whoever opens one of them before that is done has probably forgotten
// to wait.
import { resolve } from 'node:path'
import { stillClosing } from '../base/errors.js'

const closing = new Set<string>()

/** Notes that a writer's directory is in use until `closed` settles. */
export function noteClosing(directory: string, closed: Promise<void>): void {
  const path = resolve(directory)
  closing.add(path)
  const unregister = (): void => void closing.delete(path)
  closed.then(unregister, unregister)
}

/** Opens a directory. The error says so if its lock belongs to a store that is being closed here. */
export async function explainClosing<T>(directory: string, open: () => Promise<T>): Promise<T> {
  const path = resolve(directory)
  // The store may be closed when the error comes, so this is asked before.
  const wasClosing = closing.has(path)
  try {
    return await open()
  } catch (error) {
    const { code } = error as { readonly code?: unknown }
    throw code === 'ERR_LOCKED' && (wasClosing || closing.has(path)) ? stillClosing(path) : error
  }
}
