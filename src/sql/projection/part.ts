// The writer's side of projections into other databases. projection.ts explains this folder.

import type { Part } from '../../core/part.js'
import { handle } from '../../core/part.js'
import { NOTE_PARTIAL, READ_CHANGES } from './calls.js'
import { readChanges } from './changes.js'
import { notePartial } from './records.js'

export const SQL_PROJECTIONS: Part = {
  handlers: [handle(READ_CHANGES, readChanges), handle(NOTE_PARTIAL, notePartial)],
}
