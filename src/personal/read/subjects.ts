// Finds the subject that a stored event of a personal fact names, and the fields that the event has in the clear.

import { ENVELOPE_TYPE } from '../../core/codec/envelope-type.js'
import { isRawJson } from '../../core/codec/json.js'
import { isRecord } from '../../core/errors/describe.js'
import { hasCode } from '../../core/errors/errors.js'
import { parseJson } from '../../core/loop/platform.js'
import type { RecordedEvent } from '../../types/index.js'
import { type DeclaredFact, subjectPaths } from './declarations.js'
import type { PersonalData } from './personal-data.js'
import { isUndecryptable } from './undecryptable.js'

/** Returns the value at a declared subject path. An integer is converted to a string. */
export function subjectAtPath(root: unknown, names: readonly string[]): unknown {
  let value = isRawJson(root) ? parseJson(root.rawJSON) : root
  for (const name of names)
    value = isRecord(value) && Object.hasOwn(value, name) ? Reflect.get(value, name) : undefined
  return Number.isSafeInteger(value) ? String(value) : value
}

/** Returns the paths at which the events of a fact have ever named their subject. The current one comes first. */
export function allSubjectPaths(
  { facts, history }: PersonalData,
  fact: string,
): (readonly string[])[] {
  const declared = facts.get(fact)
  const paths = declared ? [declared, ...history.versionsOf(fact)].flatMap(subjectPaths) : []
  return [...new Map(paths.map((path) => [path.join('\0'), path])).values()]
}

/** The paths at which events name one subject. There are several if the subject's field was renamed. */
export type SubjectPaths = readonly (readonly string[])[]

/**
 * Returns the distinct subject paths in all versions of a fact's declaration. `present` has the paths that processes
 * may still be using. `former` has the older paths, except those that `stopEncrypting()` has retired.
 */
export function declaredSubjects(
  { own, history }: PersonalData,
  fact: string,
): { readonly present: SubjectPaths[]; readonly former: SubjectPaths[] } {
  const seen = new Set<string>()
  const distinct = (versions: readonly DeclaredFact[]): SubjectPaths[] =>
    versions.toReversed().flatMap((one) => {
      const paths = subjectPaths(history.withKnownNames(fact, one))
      const keys = paths.map((path) => path.join('\0'))
      const isNew = keys.some((key) => !seen.has(key))
      for (const key of keys) seen.add(key)
      return isNew ? [paths] : []
    })
  const declared = own.get(fact)
  const present = distinct([...(declared ? [declared] : []), ...history.latestVersionsOf(fact)])
  return { present, former: distinct(history.activeVersionsOf(fact)) }
}

/** Returns the subject at the first of these paths that has one. */
export function namedSubject(
  event: RecordedEvent,
  paths: readonly (readonly string[])[],
): string | undefined {
  for (const path of paths) {
    const subject = subjectIn(event, path)
    if (subject !== undefined) return subject
  }
  return undefined
}

/**
 * Looks for the subject in the stored event first, and then in its decrypted and upcast payload. Throws if this process
 * lacks the key.
 */
function subjectIn(event: RecordedEvent, [part, ...names]: readonly string[]): string | undefined {
  if (part === 'entity') return event.entity
  const at = (read: () => unknown): string | undefined => {
    try {
      const value = subjectAtPath(read(), names)
      return typeof value === 'string' ? value : undefined
    } catch (error) {
      if (hasCode(error, 'ERR_KEY') && !isUndecryptable(error, event)) throw error
      return undefined
    }
  }
  if (part === 'metadata') return at(() => event.metadata)
  const stored = event.contentType === ENVELOPE_TYPE ? undefined : at(() => event.json())
  return stored ?? at(() => event.payload)
}

export function hasClearField(event: RecordedEvent, field: string): boolean {
  try {
    const payload = event.json()
    return isRecord(payload) && Object.hasOwn(payload, field)
  } catch {
    // The payload is not JSON.
    return false
  }
}
