// Declares the writer calls for the locks of commands.

import type { Call, CallDeclaration } from '../../core/calls/writer.js'

export type LockCall = Call<'go', 'conflict' | undefined>

/**
 * Acquires the lock for the entity or query of an `execute()`. The caller holds it from the writer's callback until it
 * replies. If it replies `conflict`, a node calls back a second time.
 */
export const LOCK: CallDeclaration<string, void, LockCall> = {
  name: 'turn',
  action: 'execute()',
  right: 'append',
  lasts: 'long',
}

/** Like `LOCK`, but only if another caller holds the lock. Otherwise it returns without a callback. */
export const JOIN_LOCK: typeof LOCK = { ...LOCK, name: 'joinLock' }
