// Declares the writer calls for fold states and read models.
import type { CheckedFilter } from '../../log/read/filter.js'
import type { CopiedState, StateKey } from '../../log/state/saved-states.js'
import type { Call, CallDeclaration } from '../../log/writer.js'
import type { ModelReply, ModelRequest } from './running-model.js'

export interface EncodedState {
  readonly key: StateKey
  readonly fold: string
  readonly bytes: Uint8Array
  /** The position that it depends on. */
  readonly restsOn: number
}

export const SAVE_STATE: CallDeclaration<EncodedState, void> = {
  name: 'saveState',
  action: 'Saving the state of a fold',
  right: 'append',
  writes: 'checkpoint',
}

export interface ModelDescription {
  /** Undefined if it has no name, so that nothing is saved. */
  readonly key: StateKey | undefined
  readonly filters: readonly CheckedFilter[]
}

export const RUN_MODEL: CallDeclaration<ModelDescription, void, Call<ModelRequest, ModelReply>> = {
  name: 'runModel',
  action: 'project()',
  right: 'append',
  lasts: 'long-lived',
}

export interface ModelStart {
  readonly key: StateKey
  readonly name: string
  readonly filters: readonly CheckedFilter[]
  readonly position: number
  readonly partial: boolean
  /** The saved position that the caller knew of before it read the state. Older callers send none. */
  readonly seen?: number
}

/** Returns the position of a saved state that the caller may not have seen. It then reads the state, and calls again. */
export const BEGIN_MODEL: CallDeclaration<ModelStart, number | undefined> = {
  name: 'beginModel',
  action: 'project()',
  right: 'append',
  lasts: 'long',
  writes: 'checkpoint',
}

export interface ModelCopy {
  readonly key: StateKey
  readonly copy: CopiedState
}

/** Returns false if the copy is outdated. Older writers return nothing. */
export const SAVE_MODEL: CallDeclaration<ModelCopy, boolean | undefined> = {
  name: 'saveModel',
  action: 'Saving the state of a read model',
  right: 'append',
  lasts: 'long',
  writes: 'checkpoint',
}

export const TOUCH_MODEL: CallDeclaration<StateKey, void> = {
  name: 'touchModel',
  action: 'project()',
  right: 'append',
  writes: 'checkpoint',
}

/** Rejects if retention rules have hidden events that a state lacks. */
export const REFUSE_LOST_STATE: CallDeclaration<
  { readonly key: StateKey; readonly hasState: boolean },
  void
> = { name: 'refuseLostState', action: 'load() or project()', right: 'read' }
