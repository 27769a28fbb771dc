// Declares the writer calls for values and snapshots.
import type { CallDeclaration, NewValue } from '../writer.js'

export interface SentValue extends NewValue {
  /** Only in protocol version 1: the value of `meta` before the call, or null if there was none. */
  readonly before?: Uint8Array | null | undefined
}

/** Sets values of `meta` and snapshots atomically. */
export const SET_VALUES: CallDeclaration<readonly SentValue[], void> = {
  name: 'setValues',
  action: 'meta.set() or snapshots.save()',
  right: 'append',
  writes: 'once',
}

export interface SnapshotSelection {
  readonly entity: string
  readonly version: number | undefined
  readonly name: string | undefined
}

export const DELETE_SNAPSHOTS: CallDeclaration<SnapshotSelection, number> = {
  name: 'deleteSnapshots',
  action: 'snapshots.delete()',
  right: 'append',
  lasts: 'long',
  writes: 'once',
  decides: true,
}
