// Filters see the stored payload, so a filter on a field that `upcast` renames misses the older events. The first such
// filter starts a look at the fact's oldest event, in the background.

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
          // An unreadable event is reported to those who read it.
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
  // The caller may be in the middle of packing an append or a query.
  await undefined
  if (session === undefined) return
  const oldest = await new LogQuery(session, [{ fact: [fact] }], { decrypt: false }).first()
  if (oldest === undefined || oldest.subject !== undefined) return
  const stored = oldest.json()
  if (!isRecord(stored) || Object.hasOwn(stored, field)) return
  // A field that merely gets a default has no former name, and a filter on it may well be right.
  const upcast: Record<string, unknown> = Object(oldest.payload)
  const value = upcast[field]
  // A common default may equal another field by chance, so that field must also be gone.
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
