// Finds the *mixed* fields of a fact: fields that one version of its declaration leaves clear, and another version
// encrypts. The engine sees only clear values, so a filter on a mixed field misses the events that have it encrypted.

import { invalidArgument } from '../../core/errors/errors.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import type { DeclarationHistory } from './declaration-history.js'
import { clearNames, type DeclaredFact, namesOf } from './declarations.js'

/** The use of a mixed field in a filter. */
export interface MixedField {
  readonly field: string
  /** The path of the filter's member, for error messages. */
  readonly path: string
  /** Selects the events of one fact that the filter would miss, if they have the field encrypted. */
  readonly events: CheckedFilter & { readonly fact: readonly [string] }
}

/**
 * Returns the mixed fields of a fact, for a process that follows `declared`. `isOwn` says that the process declares the
 * fact itself, so the store may not have recorded that version yet.
 */
export function mixedFieldsOf(
  history: DeclarationHistory,
  fact: string,
  declared: DeclaredFact,
  isOwn: boolean,
): Set<string> {
  const versions = history.versionsOf(fact)
  const strictest = history.tightened(fact, declared)
  // Until the store has recorded a version, nobody has checked whether the names that it adds to `except` are new
  // fields.
  const isRecorded =
    !isOwn || (history.inForce.has(fact) && history.includes(new Map([[fact, declared]])))
  const newest = isRecorded || !history.mayHaveEnvelopes(fact) ? undefined : versions.at(-1)
  const encrypted = [
    ...history.encryptedFieldsOf(fact),
    ...history.activeVersionsOf(fact).flatMap(({ searchable }) => searchable),
  ]
  const isAlwaysClear = (name: string): boolean => {
    const names = namesOf(strictest, name)
    const isClearIn = (one: DeclaredFact) => clearNames(one).some((clear) => names.includes(clear))
    return (
      isClearIn(strictest) &&
      (newest === undefined || isClearIn(newest)) &&
      !names.some((one) => encrypted.includes(one))
    )
  }
  const everClear = [declared, ...versions].flatMap(clearNames)
  return new Set(everClear.filter((name) => !isAlwaysClear(name)))
}

/**
 * Creates the error for a filter on a mixed field. `position` identifies an event that has the field encrypted, or that
 * this process cannot decrypt.
 */
export function mixedRefused({ path, events }: MixedField, position?: number): Error {
  const [fact] = events.fact
  return invalidArgument(
    path,
    position === undefined
      ? `may miss '${fact}' events, because the option encrypt or a version of their declaration may have encrypted that field. Only queries and deletions can check that. Name only other facts in the filter, as in fact: ['paid'], or test the field in your code`
      : `may miss '${fact}' events such as the one at position ${position}, whose encrypted part may have that field. Name only other facts in the filter, narrow its positions, or test the field in your code`,
  )
}

export function uncheckedRefused({ path, events }: MixedField): Error {
  return invalidArgument(
    path,
    `cannot be used here yet, because stored '${events.fact[0]}' events may have that field encrypted, as after a change of except or an import. A writing process with the keys checks that in the background: try again once one has run`,
  )
}
