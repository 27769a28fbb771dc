// Reloads files when they change. It polls and compares their contents, because change notifications and modification times are
// unreliable where symbolic links are swapped, as in Kubernetes volumes.

import { fromSystem, hasCode } from '../../core/errors/errors.js'
import type { Conditions } from '../../core/health/conditions.js'
import { Task } from '../../core/loop/task.js'
import { readTextFile } from '../../files/bounded-reads.js'
import { plainText } from '../../files/plain-text.js'
import type { ErrorDetails } from '../../types/errors.js'
import type { Problem } from '../../types/index.js'

export const fileProblem = (message: string): Problem => ({ code: 'SERVER_FILE', message })

const reads = new Set<Promise<unknown>>()

/** Reads files, and passes each text through `normalise`. */
export function readTexts(paths: readonly string[], normalise = plainText): Promise<string[]> {
  const read = (path: string): Promise<string> => {
    const text = readTextFile(path)
    reads.add(text)
    return text
      .finally(() => reads.delete(text))
      .then(normalise, (error: unknown) => {
        throw fromSystem(path, error)
      })
  }
  return Promise.all(paths.map(read))
}

/** Waits for the reads in progress. A thread that ends while it is opening a file leaks the descriptor. */
export async function finishReads(): Promise<void> {
  await Promise.allSettled(reads)
}

function failureOf(what: string, error: unknown): string {
  if (!hasCode(error, 'ERR_IO')) return (error as Error).message
  const { path, errno } = error as ErrorDetails['ERR_IO']
  return errno === 'ENOENT'
    ? `The ${what} ${path} is missing. Put it back.`
    : `The ${what} ${path} cannot be read (${errno}). Make it a file that the server may read.`
}

/**
 * Calls `take` when the files have changed and two polls in a row agree, because a file may be half written. A failure to read
 * or apply them is a problem until they are taken again, which calls them `what`. Returns a function that stops watching.
 */
export function watchTexts(
  what: string,
  paths: readonly string[],
  first: readonly string[],
  pollMs: number,
  conditions: Conditions,
  take: (texts: string[]) => void,
  normalise = plainText,
): () => void {
  let taken = first.join('\0')
  let seen = taken
  const task = new Task({ backoff: [pollMs, pollMs] })
  const look = async (): Promise<void> => {
    const texts = await readTexts(paths, normalise).catch((error: Error) => error)
    if (task.isStopped) return
    const before = seen
    seen = Array.isArray(texts) ? texts.join('\0') : texts.message
    if (seen !== before || seen === taken) return
    taken = seen
    try {
      if (!Array.isArray(texts)) throw texts
      take(texts)
      conditions.end(task)
    } catch (error) {
      const message = failureOf(what, error)
      conditions.raise(task, fileProblem(`${message} The server keeps using what it read before.`))
    }
  }
  void task.run(() => look().then(() => pollMs), pollMs)
  return () => task.stop()
}
