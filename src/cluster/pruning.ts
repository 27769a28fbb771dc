// Removes the items of a journal that no node needs any more.
import { decodeRecord, encodeRecord } from '../log/state/records.js'
import type { StateLog } from '../log/state/state-log.js'
import type { Journal } from '../types/index.js'
import type { AppliedIndex } from './chain.js'
import { REPORTS, type Report } from './members.js'

const DAY_MS = 24 * 3_600_000
/** Items stay this long in any case, so that a node can go on from a backup of that age. */
const KEPT_MS = 7 * DAY_MS
/** A node without a report for so long is not waited for. */
const WAITING_MS = 30 * DAY_MS
/** The shortest time between two notes of where the journal ended. */
const NOTE_MS = DAY_MS / 4

/** Where a journal ended at some times, oldest first, and the item up to which a backup has it. */
interface Notes {
  readonly journal: string
  readonly ends: readonly (readonly [at: number, item: number])[]
  readonly backup?: number
}

function changeNotes(
  state: StateLog,
  journal: string,
  change: (notes: Notes) => Notes,
): Promise<Uint8Array | undefined> {
  return state.change('node', 'pruning', (bytes) => {
    const stored = bytes && (decodeRecord(bytes) as Notes)
    const next = change(stored?.journal === journal ? stored : { journal, ends: [] })
    return next === stored ? bytes : encodeRecord(next)
  })
}

/** Notes that a backup has everything up to an applied index. */
export async function noteBackup(
  state: StateLog,
  { journal, n }: Pick<AppliedIndex, 'journal' | 'n'>,
): Promise<void> {
  await changeNotes(state, journal, (notes) => ({
    ...notes,
    backup: Math.max(notes.backup ?? 0, n),
  }))
}

/** Removes what is old, and what all nodes have. A single node counts only together with a backup. */
export async function prune(
  journal: Journal,
  state: StateLog,
  reports: ReadonlyMap<string, Report>,
  appliedIndex: AppliedIndex,
  now: number,
): Promise<void> {
  const isOld = ([at]: Notes['ends'][number]): boolean => now - at >= KEPT_MS
  const noted = await changeNotes(state, appliedIndex.journal, (notes) => {
    if (now - (notes.ends.at(-1)?.[0] ?? 0) < NOTE_MS) return notes
    const needed = notes.ends.slice(Math.max(notes.ends.findLastIndex(isOld), 0))
    return { ...notes, ends: [...needed, [now, appliedIndex.n]] }
  })
  const { ends, backup = 0 } = decodeRecord(noted as Uint8Array) as Notes
  const copies: number[] = []
  for (const [id, report] of reports) {
    if (now - report.at >= WAITING_MS) await state.set('node', REPORTS + id, undefined, -1)
    else copies.push(report.journal === appliedIndex.journal ? report.item : 0)
  }
  if (copies.length < 2) copies.push(backup)
  // The item at a node's applied index is kept, so that it can compare it.
  const below = Math.min(ends.findLast(isOld)?.[1] ?? 0, ...copies)
  if (below > 1) await journal.prune(below)
}
