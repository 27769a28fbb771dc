// Declares the writer calls for snapshots of folds and for projections. The RPC names and stored records call a
// projection a "model", and must stay that way for compatibility.
import type { CheckedFilter } from '../../log/read/checked-filter.js'
import type { CopiedState, StateKey } from '../../log/state/saved-states.js'
import type { Call, CallDeclaration } from '../../log/writer.js'

export interface EncodedState {
  readonly key: StateKey
  readonly fold: string
  readonly bytes: Uint8Array
  /** The position of the newest event that the state depends on. */
  readonly restsOn: number
  /** When the caller opened its store. Older releases do not send it. */
  readonly openedAt?: number
}

export const SAVE_STATE: CallDeclaration<EncodedState, void> = {
  name: 'saveState',
  action: 'Saving the state of a fold',
  right: 'append',
  writes: 'checkpoint',
}

export interface ProjectionDescription {
  /** Undefined if the projection's fold has no name, in which case its state is never saved. */
  readonly key: StateKey | undefined
  readonly filters: readonly CheckedFilter[]
}

/** Registers a running projection with the writer, which sends it requests for as long as the call lasts. */
export const RUN_PROJECTION: CallDeclaration<
  ProjectionDescription,
  void,
  Call<ProjectionRequest, ProjectionReply>
> = {
  name: 'runModel',
  action: 'project()',
  right: 'append',
  lasts: 'long-lived',
}

/** Describes where a projection is about to start. */
export interface ProjectionStart {
  readonly key: StateKey
  readonly name: string
  readonly filters: readonly CheckedFilter[]
  readonly position: number
  readonly partial: boolean
  /** The newest saved position that the caller knew of before it read the state. Older releases do not send it. */
  readonly seen?: number
}

/**
 * Records the start of a projection. If a newer state was saved that the caller may have missed, it returns that
 * state's position instead, and the caller reads the state and calls again.
 */
export const BEGIN_PROJECTION: CallDeclaration<ProjectionStart, number | undefined> = {
  name: 'beginModel',
  action: 'project()',
  right: 'append',
  lasts: 'long',
  writes: 'checkpoint',
}

export interface ProjectionCopy {
  readonly key: StateKey
  readonly copy: CopiedState
}

/** Returns false if a deletion has outdated the copy. Writers of older releases return nothing. */
export const SAVE_PROJECTION: CallDeclaration<ProjectionCopy, boolean | undefined> = {
  name: 'saveModel',
  action: 'Saving the state of a projection',
  right: 'append',
  lasts: 'long',
  writes: 'checkpoint',
}

/** Records that a projection is still in use, so that retention rules keep waiting for it. */
export const TOUCH_PROJECTION: CallDeclaration<StateKey, void> = {
  name: 'touchModel',
  action: 'project()',
  right: 'append',
  writes: 'checkpoint',
}

/**
 * Rejects if events have expired that a query's state needs, and that its saved state cannot supply. If a projection
 * has the same filters in another order, it returns that projection's key.
 */
export const REFUSE_LOST_STATE: CallDeclaration<
  { readonly key: StateKey; readonly hasState: boolean },
  StateKey | undefined
> = { name: 'refuseLostState', action: 'load() or project()', right: 'read' }

/**
 * A request from the writer to a projection. `tell` asks only for the projection's position. The values of `to` are
 * sent over RPC, so they must not change.
 */
export type ProjectionRequest =
  | { readonly to: 'tell' }
  /** Advance to the current deletion epoch, before a compaction purges the events that are needed to check that. */
  | { readonly to: 'renew' }
  /** Apply all events up to a position. With `keep`, also save the state. */
  | { readonly to: 'reach' | 'keep'; readonly position: number }
  /** Like `reach`, before a node applies another node's rule. A projection that is still starting repeats its start. */
  | { readonly to: 'pass'; readonly position: number }
  /** Reports that the projection did not catch up in time for `pass`, so its state may lack events. */
  | { readonly to: 'lack' }

export interface ProjectionReply {
  /** The state includes all matching events up to this position. */
  readonly position: number
  /** Whether the projection has finished starting, which includes loading its saved state. */
  readonly hasBegun: boolean
  /** The outcome in its wire form: undefined, '' or a reason. Only request-outcome.ts interprets it. */
  readonly why?: string | undefined
}
