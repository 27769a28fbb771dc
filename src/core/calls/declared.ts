// Declares the calls that the core makes to the writer. Every other part declares its calls in its own calls.ts.

import type { CallDeclaration, NewValue } from './writer.js'

/** Takes a packed submission, and returns the packed outcomes. remote/part.ts handles it. */
export const APPEND_CALL: CallDeclaration<Uint8Array, Uint8Array> = {
  name: 'append',
  action: 'append()',
  right: 'append',
  writes: 'append',
  appendsOf: (submission) => submission,
}

export const SYNC: CallDeclaration<undefined, void> = {
  name: 'sync',
  action: 'sync()',
  right: 'append',
}

/** Sets values of `meta` and snapshots atomically. folds/part.ts handles it, because it compares snapshots. */
export const SET_VALUES: CallDeclaration<readonly NewValue[], void> = {
  name: 'setValues',
  action: 'meta.set() or snapshots.save()',
  right: 'append',
  writes: 'once',
}
