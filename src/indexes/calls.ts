// Declares the writer calls for declared indexes.
import type { Call, CallDeclaration } from '../core/calls/writer.js'
import type { IndexInfo, Progress } from '../types/index.js'
import type { CheckedIndex } from './definition.js'

export const DECLARE_INDEX: CallDeclaration<CheckedIndex, void> = {
  name: 'declareIndex',
  action: 'indexes.create()',
  right: 'admin',
  writes: 'once',
}

/** Resolves when the writer has built the named index, or when the index is deleted. */
export const AWAIT_INDEX: CallDeclaration<string, void, Call<Progress>> = {
  name: 'awaitIndex',
  action: 'indexes.create()',
  right: 'admin',
  lasts: 'long',
}

export const LIST_INDEXES: CallDeclaration<undefined, IndexInfo[]> = {
  name: 'listIndexes',
  action: 'indexes.list()',
  right: 'read',
}

export const DELETE_INDEX: CallDeclaration<string, boolean> = {
  name: 'deleteIndex',
  action: 'indexes.delete()',
  right: 'admin',
  writes: 'once',
  decides: true,
}
