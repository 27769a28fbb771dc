// A new name in `except` is either a new field, which is harmless, or one that was encrypted so far. Only the stored events
// can tell which.

import { invalidArgument } from '../../base/errors.js'
import { isTemporary } from '../../base/loop/task.js'
import { warn } from '../../base/warnings.js'
import { memberPath } from '../../log/codec/json.js'
import type { StoreContext } from '../../log/context.js'
import type { FactField } from '../../log/read/declaration-history.js'
import { clearNames, namesOf, searchableNames } from '../../log/read/declarations.js'
import { findEncrypted } from '../../log/read/encrypted-fields.js'
import { ARGUMENT } from './declaration-record.js'
import { CODE } from './declaration-warnings.js'

/**
 * Returns the fields that this process's declaration is the first to leave clear, and that stored events have encrypted.
 * Rejects if such a field is searchable so far, because the programs that search it would fail with the first new event.
 */
export async function checkLoosening({ session, queue }: StoreContext): Promise<FactField[]> {
  const { own, history } = queue.declarations
  const encrypted: FactField[] = []
  for (const [fact, given] of own) {
    const newest = history.latestVersionsOf(fact).at(-1)
    const isKnown = newest !== undefined && history.includes(new Map([[fact, given]]))
    if (isKnown || history.versionsOf(fact).length === 0) continue
    const declared = history.withKnownNames(fact, given)
    const isAmong = (names: readonly string[]) => (field: string) =>
      namesOf(declared, field).some((name) => names.includes(name))
    const wasClear = isAmong(newest ? clearNames(newest) : [])
    const added = declared.except.filter((field) => !wasClear(field))
    const isEncrypted = (fields: readonly string[]): Promise<boolean> => {
      const names = fields.flatMap((field) => namesOf(declared, field))
      return findEncrypted(session, { fact: [fact] }, names, { backwards: true }).then(
        (position) => position !== undefined,
        // A damaged event must not keep the declaration from being recorded, but it may have the field.
        (error: unknown) => (isTemporary(error) || session.closed ? Promise.reject(error) : true),
      )
    }
    // Usually all of them are new fields, which one pass shows.
    if (added.length === 0 || !(await isEncrypted(added))) continue
    for (const field of added) {
      if (!(await isEncrypted([field]))) continue
      if (newest && isAmong(searchableNames(newest))(field))
        throw invalidArgument(
          `${memberPath(ARGUMENT, [fact])}.except`,
          `has '${field}', which is searchable so far. Stored events have it encrypted, so no filter or condition on it would work any more. Keep it searchable, and add the clear value under another name. Or first deploy a release that has it in neither list`,
        )
      encrypted.push([fact, field])
      warn(
        CODE,
        `This process adds '${field}' to except for '${fact}' events, so new events keep it after an erasure. Earlier events have it encrypted, so filters that would miss them are refused.`,
      )
    }
  }
  return encrypted
}
