// Removes the journal entries that no node needs any more.
import { decodeRecord, encodeRecord } from '../log/state/records.js'
import type { StateLog } from '../log/state/state-log.js'
import type { Journal } from '../types/index.js'
import type { AppliedIndex } from './chain.js'
import { REPORTS, type Report } from './members.js'

const DAY_MS = 24 * 3_600_000
/** Entries are kept at least this long, so that a node can catch up from a backup of that age. */
const KEPT_MS = 7 * DAY_MS
/** A node that has not reported for this long is removed, and no longer holds back pruning. */
const FORGET_NODE_MS = 30 * DAY_MS
/** The shortest time between two samples of where the journal ends. */
const SAMPLE_MS = DAY_MS / 4

/** The replicated state of pruning. */
interface PruningRecord {
  readonly journal: string
  /**
   * Samples of the journal's last entry, oldest first. Entries have no timestamps, so their age is judged from these.
   */
  readonly ends: readonly (readonly [at: number, item: number])[]
  /** The last entry that a backup covers. */
  readonly backup?: number
}

function changeRecord(
  state: StateLog,
  journal: string,
  change: (record: PruningRecord) => PruningRecord,
): Promise<Uint8Array | undefined> {
  return state.change('node', 'pruning', (bytes) => {
    const stored = bytes && (decodeRecord(bytes) as PruningRecord)
    const next = change(stored?.journal === journal ? stored : { journal, ends: [] })
    return next === stored ? bytes : encodeRecord(next)
  })
}

/** Records that a backup covers the journal up to an applied index. */
export async function noteBackup(
  state: StateLog,
  { journal, n }: Pick<AppliedIndex, 'journal' | 'n'>,
): Promise<void> {
  await changeRecord(state, journal, (record) => ({
    ...record,
    backup: Math.max(record.backup ?? 0, n),
  }))
}

/**
 * Drops the samples that were taken while a clock was far ahead, which would otherwise stop pruning until their date. If
 * all samples are in the future, the present clock is more likely to be wrong, so they stay.
 */
function withoutFutureSamples(ends: PruningRecord['ends'], now: number): PruningRecord['ends'] {
  return ends.some(([at]) => at <= now) ? ends.filter(([at]) => at - now < KEPT_MS) : ends
}

/**
 * Removes the entries that are older than `KEPT_MS` and that all nodes have saved. If there is only one node, a backup
 * must cover them too, so that two copies remain.
 */
export async function prune(
  journal: Journal,
  state: StateLog,
  reports: ReadonlyMap<string, Report>,
  appliedIndex: AppliedIndex,
  now: number,
): Promise<void> {
  const isOld = ([at]: PruningRecord['ends'][number]): boolean => now - at >= KEPT_MS
  const noted = await changeRecord(state, appliedIndex.journal, (record) => {
    const samples = withoutFutureSamples(record.ends, now)
    if (now - (samples.at(-1)?.[0] ?? 0) < SAMPLE_MS) return record
    const needed = samples.slice(Math.max(samples.findLastIndex(isOld), 0))
    return { ...record, ends: [...needed, [now, appliedIndex.n]] }
  })
  const { ends, backup = 0 } = decodeRecord(noted as Uint8Array) as PruningRecord
  const copies: number[] = []
  for (const [id, report] of reports) {
    if (now - report.at >= FORGET_NODE_MS) await state.set('node', REPORTS + id, undefined, -1)
    else copies.push(report.journal === appliedIndex.journal ? report.item : 0)
  }
  if (copies.length < 2) copies.push(backup)
  // The entry at a node's applied index is kept, because the node compares its hash to detect a changed journal.
  const below = Math.min(ends.findLast(isOld)?.[1] ?? 0, ...copies)
  if (below > 1) await journal.prune(below)
}
