// Declares the writer calls of projections into other databases.

import type { CallDeclaration } from '../../core/calls/writer.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import type { Mark } from './marks.js'

export interface TablesAt {
  /** The name of the projection's record. */
  readonly name: string
  readonly filters: readonly CheckedFilter[]
  /** The position of the tables' checkpoint. */
  readonly position: number
  readonly deletions: Mark
}

/** What deletions, redactions and undeletions have changed among the events that some tables have. */
export interface TableChanges {
  /** The store's deletion epoch. */
  readonly deletions: Mark
  /** Whether the log lacks the tables' epoch, as after a restore. */
  readonly isDiverged: boolean
  /** Whether entities have changed whose names are unknown. */
  readonly hasUnnamed: boolean
  readonly entities: readonly string[]
  /** The entities whose deletion has accepted with `partial` that their replay lacks expired events. */
  readonly accepted: readonly string[]
}

export const READ_CHANGES: CallDeclaration<TablesAt, TableChanges> = {
  name: 'readTableChanges',
  action: 'projectInto()',
  right: 'read',
  lasts: 'long',
}

export interface PartialEntities {
  readonly name: string
  /** The revision of the tables that lack events of these entities, or undefined to forget that. */
  readonly revision: number | undefined
  readonly entities: readonly string[]
}

export const NOTE_PARTIAL: CallDeclaration<PartialEntities, void> = {
  name: 'notePartialEntities',
  action: 'projectInto()',
  right: 'append',
  writes: 'checkpoint',
}
