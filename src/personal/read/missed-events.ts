// Makes sure that a read which tests a payload has missed no event. Its filters were rewritten for the declaration that
// the process knew when the read began, but events may have been stored under a newer one. See
// docs/internals/encryption.md.

import { declarationChanged } from '../../core/errors/errors.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import { Cursor } from '../../core/read/cursor.js'
import { eventRequest } from '../../core/read/event-request.js'
import type { Session } from '../../core/read/session.js'
import { readHead } from '../../core/read/single-events.js'
import { querySpec } from '../../core/read/spec.js'
import type { Window } from '../../core/read/window.js'
import { findEncrypted } from './encrypted-fields.js'
import type { KnownDeclarations } from './known-declarations.js'
import { type MixedField, mixedRefused } from './mixed-fields.js'

/** Call this once the engine has answered, so that it covers every event that the read can see. */
export function refuseIfEventsMissed(
  session: Session,
  declarations: KnownDeclarations,
  filters: readonly CheckedFilter[],
  argument: string,
  window: Window,
): Promise<void> | undefined {
  declarations.refresh()
  const mixed: MixedField[] = []
  const named = session.withOtherNames(filters, argument)
  const newer = declarations.personal?.blind(named, argument, mixed) ?? named
  const added = newer.filter((filter) => !filters.includes(filter))
  if (mixed.length + added.length === 0) return undefined
  return search(session, filters, added, mixed, window)
}

async function search(
  session: Session,
  filters: readonly CheckedFilter[],
  added: readonly CheckedFilter[],
  mixed: readonly MixedField[],
  window: Window,
): Promise<void> {
  for (const one of mixed) {
    const found = await findEncrypted(session, one.events, [one.field], window)
    if (found !== undefined) throw mixedRefused(one, found.position)
  }
  if (added.length === 0) return
  const { limit: _, ...range } = window
  const fixed = { ...range, asOf: range.asOf ?? (await readHead(session)) }
  const count = (some: readonly CheckedFilter[]) =>
    new Cursor(eventRequest(session, fixed, () => querySpec(some, fixed, undefined))).count()
  if ((await count([...filters, ...added])) > (await count(filters))) throw declarationChanged()
}
