// Warns if a redaction's `members` seem to refer to data that the redaction will leave in place. Members match only the
// top-level fields of events as they are stored. A name that matches nothing is not a mistake in itself, because fields
// may be optional.

import { isDeepStrictEqual } from 'node:util'
import { isRecord } from '../../base/describe.js'
import { warn } from '../../base/warnings.js'
import { isNearlySame } from '../../log/append/payload-fields.js'
import type { CheckedFilter } from '../../log/read/checked-filter.js'
import { LogQuery } from '../../log/read/query.js'
import type { Session } from '../../log/read/session.js'
import type { Window } from '../../log/read/window.js'
import type { RecordedEvent } from '../../types/index.js'

/**
 * The number of events that are examined. The oldest are taken, because they are the most likely to use a field's
 * former name.
 */
const SAMPLE = 100
/** Limits the warnings for each store, because a program may redact a different member name for each person. */
const MAX_WARNINGS = 20

const warned = new WeakMap<Session, Set<string>>()

export async function warnOfMissedMembers(
  session: Session,
  filters: readonly CheckedFilter[],
  members: readonly string[],
  window: Pick<Window, 'from' | 'asOf' | 'signal'>,
): Promise<void> {
  const problems = new Map<string, string>()
  const typos = new Map<string, string>()
  const stored = new Set<string>()
  const nested = new Map<string, string>()
  let hasRedacted = false
  for await (const event of new LogQuery(session, filters, { ...window, limit: SAMPLE })) {
    if (event.redacted) hasRedacted = true
    const parts = [fieldsOf(() => event.json()), fieldsOf(() => event.metadata)]
    for (const [name] of parts.flat()) stored.add(name)
    const [payload = {}, metadata = {}] = parts.map((fields) =>
      Object.fromEntries(fields.filter(([name]) => !members.includes(name))),
    )
    for (const member of members) {
      if (parts.flat().some(([name]) => name === member)) continue
      if ([payload, metadata, { payload, metadata }].some((root) => hasPath(root, member)))
        problems.set(member, 'it is a path: name the top-level field')
      else if (session.hasUpcast && isUpcastFrom(event, member, payload))
        problems.set(
          member,
          'some events get that field only from upcast: list its stored name too',
        )
      // An earlier redaction may have removed the member itself.
      else if (
        !event.redacted &&
        Object.keys({ ...payload, ...metadata }).some((name) => isNearlySame(name, member))
      )
        typos.set(member, 'the events spell that field differently: correct the name')
      else if (hasField([payload, metadata], member))
        nested.set(member, 'the events have it only inside another field: name the top-level field')
    }
  }
  const known = warned.get(session) ?? new Set()
  warned.set(session, known)
  if (hasRedacted) nested.clear()
  for (const [nth, member] of members.entries()) {
    const guess = stored.has(member) ? undefined : (typos.get(member) ?? nested.get(member))
    const problem = problems.get(member) ?? guess
    if (problem === undefined || known.has(member) || known.size === MAX_WARNINGS) continue
    known.add(member)
    // The member is not quoted, because a payload may be keyed by people's names.
    warn(
      'TETRALOG_FIELD_NAME',
      `Redacting members[${nth}] leaves the data in place, because ${problem}.`,
    )
  }
}

function fieldsOf(read: () => unknown): [string, unknown][] {
  try {
    const value = read()
    return isRecord(value) ? Object.entries(value) : []
  } catch {
    // The value is not JSON, or cannot be decrypted or upcast.
    return []
  }
}

const hasField = (value: unknown, name: string): boolean =>
  (isRecord(value) && Object.hasOwn(value, name)) ||
  (typeof value === 'object' && Object.values(value ?? {}).some((part) => hasField(part, name)))

function hasPath(root: object, path: string): boolean {
  const step = (value: unknown, name: string): unknown[] => {
    if (typeof value !== 'object' || value === null) return []
    if (Object.hasOwn(value, name)) return [Reflect.get(value, name)]
    return Array.isArray(value) ? value.flatMap((item) => step(item, name)) : []
  }
  const names = path.match(/[^.[\]/*$]+/g) ?? []
  let values: unknown[] = [root]
  for (const name of names) values = values.flatMap((value) => step(value, name))
  return names.length > 0 && names[0] !== path && values.length > 0
}

/** Whether `upcast` takes a field's value from data that remains, rather than from a default. */
function isUpcastFrom(event: RecordedEvent, member: string, remaining: object): boolean {
  const value = fieldsOf(() => event.payload).find(([name]) => name === member)?.[1]
  const has = (part: unknown): boolean =>
    typeof part === 'string' && typeof value === 'string'
      ? ` ${part} `.includes(` ${value} `) || ` ${value} `.includes(` ${part} `)
      : isDeepStrictEqual(part, value) ||
        (typeof part === 'object' && part !== null && Object.values(part).some(has))
  // Booleans and falsy values are ignored, because they are often equal by chance.
  return Boolean(value) && value !== true && Object.values(remaining).some(has)
}
