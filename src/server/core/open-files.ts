// Lists a server whose process has no file descriptor left. Node.js then closes each new connection without an error, so
// only a probe can tell.

import { closeSync, openSync } from 'node:fs'
import { devNull } from 'node:os'
import type { Conditions } from '../../core/health/conditions.js'
import { Task } from '../../core/loop/task.js'
import { TIMEOUTS } from '../../core/loop/timeouts.js'

const PROBLEM = {
  code: 'SERVER_FAILING',
  message:
    'The server cannot accept connections, because its process cannot open any more files. Raise its limit of open files.',
} as const

function hasRunOut(): boolean {
  try {
    closeSync(openSync(devNull, 'r'))
    return false
  } catch (error) {
    return ['EMFILE', 'ENFILE'].includes((error as NodeJS.ErrnoException).code ?? '')
  }
}

/** Probes until the returned function is called. */
export function watchOpenFiles(conditions: Conditions): () => void {
  const ms = TIMEOUTS.problemCheck
  const task = new Task({ backoff: [ms, ms], listedIn: conditions })
  void task.run(async () => {
    if (hasRunOut()) conditions.raise(task, PROBLEM, ms)
    else conditions.end(task)
    return ms
  }, ms)
  return () => task.stop()
}
