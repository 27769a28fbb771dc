// The writer's side of a replay. A tombstone has only positions, and a deleted event cannot be read. So before each
// deletion, the writer notes for every projection which of its entities will change, under the epoch that the deletion
// will have. The notes outlast a compaction until the projection has passed them.
//
// The log decides whether tables are outdated. A note only says where, so a missing note causes a rebuild or a problem,
// but never a wrong table.

import type { FencingToken } from '../../core/calls/writer.js'
import type { WriterContext } from '../../core/context.js'
import { coded, fromNative, isOutdatedDecision } from '../../core/errors/errors.js'
import { randomBytes, wait } from '../../core/loop/platform.js'
import { jittered } from '../../core/loop/task.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import { countMissed, countPurged } from '../../core/read/missed.js'
import { isExact } from '../../core/read/patterns.js'
import { LogQuery } from '../../core/read/query.js'
import type { Window } from '../../core/read/window.js'
import { valueLocks } from '../../core/state/locks.js'
import { encodeRecord } from '../../core/state/records.js'
import type { StateLog } from '../../core/state/state-log.js'
import { digestOfMatch } from './options.js'
import {
  type DeletionNote,
  listTables,
  noteName,
  ofEntities,
  type TablesRecord,
} from './records.js'

/** The lock of a writer's deletions, and the value that fences those of other nodes. */
const TURN = 'tables/turn'
const RETRY_MS = 200
/** The names in a note must fit into one value, and into memory. A larger deletion rebuilds the tables. */
const MAX_NAME_BYTES = 4 << 20

/** A deletion or redaction that is about to be made. */
export interface PlannedRemoval {
  readonly filters: readonly CheckedFilter[]
  readonly window: Pick<Window, 'from' | 'signal'> & { readonly asOf?: number }
  readonly isRedaction: boolean
  /** The option `partial`. */
  readonly partial: boolean
  /** Returns for each packed query whether the removal changes events that it may match. */
  wouldChange(queries: Uint8Array[]): Promise<readonly boolean[]>
}

export type Notes = ReadonlyMap<string, Omit<DeletionNote, 'match'>>
type Records = ReadonlyMap<string, TablesRecord>

/** The number of commits at which a writer's state log had no tables. */
const withoutTables = new WeakMap<StateLog, number>()

/** Most stores have no tables, and listing them would take a third of a small deletion's time. */
async function tablesIn(state: StateLog): Promise<Records> {
  const { commits } = state
  if (withoutTables.get(state) === commits) return new Map()
  const records = await listTables(state)
  if (records.size === 0 && !state.isReplicated) withoutTables.set(state, commits)
  return records
}

/**
 * Stores the notes that `plan` returns, and then calls `commit`, which must be fenced with the tokens that it gets. No
 * other deletion comes between the two, so the notes have the right epoch. Those of a failed deletion are overwritten by
 * the next one.
 */
export function withNotes<T>(
  context: WriterContext,
  fencingTokens: readonly FencingToken[],
  plan: (records: Records) => Promise<Notes>,
  commit: (fencingTokens: readonly FencingToken[]) => Promise<T>,
): Promise<T> {
  const { state, addon } = context
  const turnOf = (value: Uint8Array | undefined) => ({ kind: 'node', name: TURN, value }) as const
  const readTurn = async () => (state.isReplicated ? state.get('node', TURN) : undefined)
  return valueLocks(context).run(`\0${TURN}`, async () => {
    for (; ; await wait(jittered(RETRY_MS))) {
      let turn = turnOf(await readTurn())
      const records = await tablesIn(state)
      try {
        if (records.size > 0 && state.isReplicated) {
          turn = turnOf(randomBytes(16))
          await state.commit([{ ...turn, dependsOn: -1 }], [])
        }
        const tokens = state.isReplicated ? [...fencingTokens, turn] : fencingTokens
        const epoch = addon.deletionEpoch + 1
        for (const [name, note] of records.size > 0 ? await plan(records) : []) {
          const match = digestOfMatch((records.get(name) as TablesRecord).filters)
          const value = encodeRecord({ ...note, match })
          await state.commit(
            [{ kind: 'node', name: noteName(name, epoch), value, dependsOn: -1 }],
            tokens,
          )
        }
        return await commit(tokens)
      } catch (error) {
        if (!isOutdatedDecision(fromNative(error))) throw error
        // Start again only if another node has taken the turn. The caller's own tokens stay outdated.
        if (Buffer.from((await readTurn()) ?? []).equals(Buffer.from(turn.value ?? []))) throw error
      }
    }
  })
}

/** Returns the notes of a deletion or redaction, and the projections whose replay would then lack expired events. */
export async function planRemoval(
  context: WriterContext,
  records: Records,
  removal: PlannedRemoval,
): Promise<{ readonly notes: Notes; readonly partialTables: readonly string[] }> {
  const notes = new Map<string, Omit<DeletionNote, 'match'>>()
  const partialTables: string[] = []
  const specOf = (filters: readonly CheckedFilter[], window: Window = {}): Uint8Array =>
    new Uint8Array(context.session.specOf(filters, window))
  const all = [...records].filter(([, { filters }]) => filters.length > 0)
  const isChanged = await removal.wouldChange(all.map(([, { filters }]) => specOf(filters)))
  const { windows, isComplete } = isChanged.includes(true)
    ? await candidatesOf(context, removal)
    : { windows: [], isComplete: true }
  for (const [nth, [name, record]] of all.entries()) {
    const own = (isChanged[nth] ? [...windows] : []).flatMap(([entity, window]) => {
      const filters = ofEntities(record.filters, [entity])
      return filters.length === 0 ? [] : { entity, spec: specOf(filters, window) }
    })
    const isOwn = own.length > 0 ? await removal.wouldChange(own.map(({ spec }) => spec)) : []
    const entities = own.filter((_, at) => isOwn[at]).map(({ entity }) => entity)
    const note = { entities, hasUnnamed: isChanged[nth] === true && !isComplete }
    notes.set(name, { ...note, isAccepted: removal.partial })
    if (await wouldLackEvents(context, record, note, removal)) partialTables.push(name)
  }
  return { notes, partialTables }
}

export function replayRefused(tables: readonly string[]): Error {
  const names = tables.map((name) => `'${name}'`).join(', ')
  const message = `Nothing was changed, because the tables of ${names} would have to replay events that have expired, and their rows may be the only record of those. Delete whole entities by their names, or pass partial: true (--partial) to do without the expired events.`
  return coded('ERR_HISTORY_HIDDEN', message, { entity: '', version: -1 })
}

const namesIn = ({ entity = [] }: CheckedFilter): string[] =>
  entity.filter(isExact).map((one) => (typeof one === 'string' ? one : Object(one).exact))

const hasOnlyNames = ({ entity }: CheckedFilter): boolean => entity?.every(isExact) === true

/** Finds the entities that a removal may change, each with the positions between which it does. */
async function candidatesOf({ session }: WriterContext, { filters, window }: PlannedRemoval) {
  const windows = new Map<string, { from?: number; asOf?: number }>()
  const searched = filters.filter((filter) => !hasOnlyNames(filter))
  let [isComplete, bytes] = [true, 0]
  try {
    const query = new LogQuery(session, searched, { ...window, decrypt: false })
    for await (const { entity, position } of searched.length > 0 ? query : []) {
      const known = windows.get(entity)
      if (known) known.asOf = position
      else windows.set(entity, { from: position, asOf: position })
      bytes += known ? 0 : Buffer.byteLength(entity) + 3
      if (bytes > MAX_NAME_BYTES) return { windows: [], isComplete: false }
    }
    // Until they are purged, a filter also removes expired events, which no read returns.
    const range = { asOf: window.asOf }
    isComplete =
      (await countMissed(session, searched, range)) <= (await countPurged(session, searched, range))
  } catch {
    window.signal?.throwIfAborted()
    // An event that cannot be read must not prevent its removal.
    isComplete = false
  }
  for (const entity of filters.flatMap(namesIn)) windows.set(entity, {})
  return { windows, isComplete }
}

async function wouldLackEvents(
  { session }: WriterContext,
  { filters, tables }: TablesRecord,
  { entities, hasUnnamed }: Omit<DeletionNote, 'match'>,
  removal: PlannedRemoval,
): Promise<boolean> {
  if (!session.native.hasExpired || (entities.length === 0 && !hasUnnamed)) return false
  if (tables?.remove === 'never' || (tables?.remove === 'rebuild' && tables.partial)) return false
  if (hasUnnamed || tables?.remove === 'rebuild')
    return (await countMissed(session, filters, {})) > 0
  // The deletion of a whole entity includes its expired events, so that its replay does not need them.
  const isWhole = (filter: CheckedFilter): boolean =>
    !removal.isRedaction &&
    removal.window.from === undefined &&
    Object.entries(filter).every(([key, value]) => key === 'entity' || value === undefined)
  const whole = new Set(removal.filters.filter(isWhole).flatMap(namesIn))
  for (const entity of entities) {
    const range = whole.has(entity) ? { after: removal.window.asOf ?? session.native.newest() } : {}
    if ((await countMissed(session, ofEntities(filters, [entity]), range)) > 0) return true
  }
  return false
}
