// Declares the writer calls for values and snapshots.
import type { CallDeclaration, NewValue } from '../calls/writer.js'

/** Sets values of `meta` and snapshots atomically. */
export const SET_VALUES: CallDeclaration<readonly NewValue[], void> = {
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
