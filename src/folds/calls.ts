// Declares the writer calls for snapshots of folds and for projections.

import type { Call, CallDeclaration } from '../core/calls/writer.js'
import type { CheckedFilter } from '../core/read/checked-filter.js'
import type { RequestOutcome } from './projections/request-outcome.js'
import type { CopiedState, StateKey } from './snapshots/saved-states.js'

export interface EncodedState {
  readonly key: StateKey
  readonly fold: string
  readonly bytes: Uint8Array
  /** The position of the newest event that the state depends on. */
  readonly dependsOn: number
  /** When the caller opened its store. */
  readonly openedAt: number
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
  readonly partial: boolean
}

/** Registers a running projection with the writer, which sends it requests for as long as the call lasts. */
export const RUN_PROJECTION: CallDeclaration<
  ProjectionDescription,
  void,
  Call<ProjectionRequest, ProjectionReply>
> = {
  name: 'runProjection',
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
  /** The newest saved position that the caller knew of before it read the state. */
  readonly seen: number
}

/**
 * Records the start of a projection. If a newer state was saved that the caller may have missed, it returns that
 * state's position instead, and the caller reads the state and calls again.
 */
export const BEGIN_PROJECTION: CallDeclaration<ProjectionStart, number | undefined> = {
  name: 'beginProjection',
  action: 'project()',
  right: 'append',
  lasts: 'long',
  writes: 'checkpoint',
}

export interface ProjectionCopy {
  readonly key: StateKey
  readonly copy: CopiedState
}

/** Returns false if a deletion has outdated the copy. */
export const SAVE_PROJECTION: CallDeclaration<ProjectionCopy, boolean> = {
  name: 'saveProjection',
  action: 'Saving the state of a projection',
  right: 'append',
  lasts: 'long',
  writes: 'checkpoint',
}

/** Records that a projection is still in use, so that other nodes do not take it for stopped. */
export const TOUCH_PROJECTION: CallDeclaration<StateKey, void> = {
  name: 'touchProjection',
  action: 'project()',
  right: 'append',
  writes: 'checkpoint',
}

/**
 * Rejects if events have expired that a query's state needs, and that its saved state cannot supply. If a projection
 * has the same fold and filters, in whatever order, it returns that projection's key.
 */
export const REFUSE_LOST_STATE: CallDeclaration<
  { readonly key: StateKey; readonly hasState: boolean },
  StateKey | undefined
> = { name: 'refuseLostState', action: 'load() or project()', right: 'read' }

/** Whether a limited token's filters may have matched purged events whose owner is unknown. Its counts leave those out. */
export const MAY_OWN_PURGED: CallDeclaration<readonly CheckedFilter[], boolean> = {
  name: 'mayOwnPurged',
  action: 'load() or project()',
  right: 'read',
}

/** A request from the writer to a projection. `report` asks only for the projection's position. */
export type ProjectionRequest =
  | { readonly to: 'report' }
  /** Advance to the current deletion epoch, before a compaction purges the events that are needed to check that. */
  | { readonly to: 'renew' }
  /** Apply all events up to a position. With `keep`, also save the state. */
  | { readonly to: 'reach' | 'keep'; readonly position: number; readonly isDeadline: boolean }
  /** Like `reach`, before a node applies another node's rule. A projection that is still starting repeats its start. */
  | { readonly to: 'pass'; readonly position: number }

export interface ProjectionReply {
  /** The state includes all matching events up to this position. */
  readonly position: number
  /** Whether the projection has finished starting, which includes loading its saved state. */
  readonly hasBegun: boolean
  readonly outcome: RequestOutcome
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
