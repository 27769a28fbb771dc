// Refuses to encrypt a field that a saved filter tests, because that filter would then miss events. A version that only
// removes a field from `except` is accepted, because its events may not have the field at all. In that case, the first
// append that has the field is refused instead.

import type { StoreContext } from '../../core/context.js'
import { hasCode, invalidArgument, isStateLost } from '../../core/errors/errors.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import { decodeRecord } from '../../core/state/records.js'
import { ruleRecords } from '../../folds/snapshots/rule-records.js'
import { knownDeclarations } from '../hook.js'
import type { ClearFields, DeclarationHistory, FactField } from '../read/declaration-history.js'
import { PersonalData } from '../read/personal-data.js'
import { ARGUMENT } from './calls.js'

type Context = Pick<StoreContext, 'queue' | 'session' | 'state'>
type SavedFilters = readonly [owner: string, filters: readonly CheckedFilter[]]

/**
 * Rejects if this process's declaration is the first to encrypt a field that a rule, consumer or SQL projection filters
 * on.
 */
export async function checkTightening(store: StoreContext): Promise<void> {
  const { own, history } = knownDeclarations(store.queue)
  if (history.includes(own)) return
  await refuseBrokenFilters(store, history, new PersonalData(own, history.declaring(own)))
}

/** Rejects if a saved filter would miss the first event that has this field encrypted. */
export function checkFirstEncrypted(store: Context, found: FactField): Promise<void> {
  const { history } = knownDeclarations(store.queue)
  const after = new PersonalData(new Map(), history.withFindings({ encrypted: [found] }))
  return refuseBrokenFilters(store, history, after)
}

/** Rejects if a saved filter would miss the first envelope of a fact that is not personal. */
export function checkFirstUndeclared(store: Context, found: ClearFields): Promise<void> {
  const { history } = knownDeclarations(store.queue)
  const after = new PersonalData(new Map(), history.withUndeclared([found]))
  return refuseBrokenFilters(store, history, after, 'events.encrypt')
}

async function refuseBrokenFilters(
  store: Context,
  history: DeclarationHistory,
  after: PersonalData,
  argument = ARGUMENT,
): Promise<void> {
  const before = new PersonalData(new Map(), history)
  for (const [owner, filters] of await savedFilters(store)) {
    const field = before.encryptedFieldOf(filters) ? undefined : after.encryptedFieldOf(filters)
    if (field === undefined) continue
    const problem = `encrypts the field '${field}', which ${owner} filters on. List the field in except. To encrypt it, first run a release in which that filter names only other facts or does not use the field, or delete ${owner}`
    throw invalidArgument(argument, problem)
  }
}

async function savedFilters({ session, state }: Context): Promise<SavedFilters[]> {
  const saved: SavedFilters[] = []
  try {
    for (const { name, match } of await ruleRecords(session, state).readable())
      saved.push([`the retention rule '${name}'`, match])
    for await (const page of state.list('consumer', ''))
      for (const { name, value } of page) {
        const record = decodeRecord(value) as { filters?: CheckedFilter[]; isExternal?: true }
        const kind = record.isExternal ? 'SQL projection' : 'consumer'
        saved.push([`the ${kind} '${name}'`, record.filters ?? []])
      }
  } catch (error) {
    // A damaged store must still record its declaration.
    if (!isStateLost(error) && !hasCode(error, 'ERR_CORRUPT')) throw error
  }
  return saved
}
