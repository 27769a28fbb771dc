// Warns of filters on a field that `upcast` has renamed. Filters see the stored payload, so they miss the older events.
// The first filter on each fact and field starts a background check of that fact's oldest event.

import { isDeepStrictEqual } from 'node:util'
import { isRecord } from '../../base/describe.js'
import type { Weak } from '../../base/platform.js'
import { warn } from '../../base/warnings.js'
import type { CheckedFilter } from './checked-filter.js'
import { LogQuery } from './query.js'
import type { Session } from './session.js'

/** Limits the reads and the memory for a program that generates the names of its facts or fields. */
const MAX_CHECKS = 1024

/** Returns a function that checks each fact and field once. It does not keep a dropped store alive. */
export function upcastRenameCheck(
  session: Weak<Session>,
): (filters: readonly CheckedFilter[]) => void {
  const checked = new Map<string, Set<string>>()
  let left = MAX_CHECKS
  return (filters) => {
    for (const { fact: facts, payload } of filters) {
      if (facts === undefined || payload === undefined) continue
      for (const fact of facts) {
        for (const field in payload) {
          if (typeof fact !== 'string' || checked.get(fact)?.has(field) || left === 0) continue
          left--
          checked.set(fact, (checked.get(fact) ?? new Set<string>()).add(field))
          // If the event is unreadable, the program's own reads report that.
          check(session.deref(), fact, field, filters).catch(() => {})
        }
      }
    }
  }
}

async function check(
  session: Session | undefined,
  fact: string,
  field: string,
  filters: readonly CheckedFilter[],
): Promise<void> {
  // Yield first, because the caller may be packing an append or a query, and the buffer for specs is shared.
  await undefined
  if (session === undefined) return
  const oldest = await new LogQuery(session, [{ fact: [fact] }], { decrypt: false }).first()
  if (oldest === undefined || oldest.subject !== undefined) return
  const stored = oldest.json()
  if (!isRecord(stored) || Object.hasOwn(stored, field)) return
  // A field that merely gets a default has no former name, and a filter on it may well be right.
  const upcast: Record<string, unknown> = Object(oldest.payload)
  const value = upcast[field]
  // A common default, such as 0 or true, may equal a stored field by chance. Then that field counts as the former name
  // only if `upcast` has removed it.
  const isDistinctive = Boolean(value) && value !== true && value !== 1
  const former = Object.keys(stored).filter(
    (name) =>
      isDeepStrictEqual(Reflect.get(stored, name), value) && (isDistinctive || !(name in upcast)),
  )
  const isNamed = (name: string) => filters.some(({ payload = {} }) => Object.hasOwn(payload, name))
  if (former.length === 0 || former.some(isNamed)) return
  warn(
    'TETRALOG_FILTER',
    `A filter on '${field}' misses older '${fact}' events, which get that field only from upcast. Add a second filter for its stored name, which seems to be '${former[0]}'.`,
  )
}
