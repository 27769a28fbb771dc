// What the state log holds about a projection into another database. Its own record is that of a consumer (lease.ts).
// Beside it are a note for each deletion, and the entities whose rows lack expired events.

import { type ConsumerRecord, listRecords, readRecord } from '../../consumers/state/records.js'
import type { NewValue } from '../../core/calls/writer.js'
import type { StoreContext } from '../../core/context.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import { countMissed } from '../../core/read/missed.js'
import { admits } from '../../core/read/patterns.js'
import { decodeRecord, encodeRecord } from '../../core/state/records.js'
import type { StateLog } from '../../core/state/state-log.js'
import type { PartialEntities } from './calls.js'
import type { Marks } from './marks.js'

/** The tables as their projection last reported them. */
export interface TablesStatus extends Omit<Marks, 'turn'> {
  readonly revision: number
  /** The option `remove`. */
  readonly remove: 'entity' | 'rebuild' | 'never'
  readonly partial: boolean
}

export interface TablesRecord extends ConsumerRecord {
  /** Missing if a release up to 0.4.0 wrote the record. */
  readonly tables?: TablesStatus | undefined
}

/** What one deletion, redaction or undeletion changes for one projection. */
export interface DeletionNote {
  /** The digest of the filters for which the entities were found. */
  readonly match: string
  readonly entities: readonly string[]
  readonly hasUnnamed?: boolean
  readonly isAccepted?: boolean
  /** The positions between which an undeletion restores events. Those can be read, so it needs no names. */
  readonly restored?: readonly [first: number, last: number]
}

export const NOTES = 'tables/note/'
export const PARTIAL = 'tables/partial/'

export const noteName = (name: string, epoch: number): string => `${NOTES}${name}\0${epoch}`

export async function listTables(state: StateLog): Promise<Map<string, TablesRecord>> {
  const found = new Map<string, TablesRecord>()
  for await (const [name, record] of listRecords(state))
    if (record.isExternal) found.set(name, record)
  return found
}

export const readTables: (state: StateLog, name: string) => Promise<TablesRecord | undefined> =
  readRecord

/** Narrows filters to some entities. */
export const ofEntities = (
  filters: readonly CheckedFilter[],
  entities: readonly string[],
): CheckedFilter[] =>
  filters.flatMap((filter) => {
    const own = entities.filter((entity) => admits(filter, 'entity', entity))
    return own.length === 0 ? [] : { ...filter, entity: own.map((exact) => ({ exact })) }
  })

export function notePartial(
  { state }: StoreContext,
  { name, revision, entities }: PartialEntities,
): Promise<void> {
  const values = entities.map(
    (entity): NewValue => ({
      kind: 'node',
      name: `${PARTIAL}${name}\0${entity}`,
      value: revision === undefined ? undefined : encodeRecord({ revision }),
      dependsOn: -1,
    }),
  )
  return state.commit(values, [])
}

/** Whether a value of `notePartial()` still holds. It ends with a rebuild, or with the deletion of the expired events. */
export async function isStillPartial(
  { session }: StoreContext,
  { tables, filters }: TablesRecord,
  entity: string,
  value: Uint8Array,
): Promise<boolean> {
  const { revision } = decodeRecord(value) as { readonly revision: number }
  if (tables !== undefined && revision < tables.revision) return false
  return (await countMissed(session, ofEntities(filters, [entity]), {})) > 0
}
