// Remembers the entities whose snapshots from `snapshots.save()` were removed. Those are never encrypted, and restore
// points and a journal keep them for a while, which `erase()` has to report.

import { createHash } from 'node:crypto'
import { keepsCopies } from '../../bucket/removal-mark.js'
import type { NewValue } from '../../core/calls/writer.js'
import type { WriterContext } from '../../core/context.js'
import { randomBytes } from '../../core/loop/platform.js'
import { personalData } from '../../personal/hook.js'

/** The name of the `node` value that changes with each removal. */
export const removalsOf = (entity: string): string =>
  `removed/${createHash('sha256').update(entity).digest('base64url')}`

/** Returns the values to write with such a removal, or before it. */
export async function removalRecord(context: WriterContext, entity: string): Promise<NewValue[]> {
  if (personalData(context.session) === undefined || !(await keepsCopies(context))) return []
  return [{ kind: 'node', name: removalsOf(entity), value: randomBytes(8), dependsOn: -1 }]
}
