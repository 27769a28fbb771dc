// The projections that were started through one open store.

import { perStore } from '../../core/context.js'
import type { StateKey } from '../snapshots/saved-states.js'

export interface OwnProjection {
  readonly key: StateKey | undefined
  /** Settles when the projection has resumed from its saved state. */
  readonly begun: Promise<unknown>
  /** Rebuilds the state in the background if a deletion has outdated it. */
  refreshSoon(): void
}

export const ownProjections = perStore(() => new Set<OwnProjection>())
