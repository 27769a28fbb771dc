// Keeps the tables of another database up to date with the log. projection.ts has a map of this folder.
//
// What must stay true: a batch of events is committed together with its checkpoint, so each is applied exactly once.

import type { Part } from '../../core/part.js'
import { handle } from '../../core/part.js'
import { NOTE_PARTIAL, READ_CHANGES } from './calls.js'
import { readChanges } from './changes.js'
import { notePartial } from './records.js'

export const SQL_PROJECTIONS: Part = {
  handlers: [handle(READ_CHANGES, readChanges), handle(NOTE_PARTIAL, notePartial)],
}
