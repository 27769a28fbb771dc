// Removes the journal entries that all nodes and a backup have.
import { decodeRecord, encodeRecord } from '../log/state/records.js'
import type { StateLog } from '../log/state/state-log.js'
import type { Journal, Problem } from '../types/index.js'
import type { AppliedIndex } from './chain.js'
import { REPORTS, type Report } from './members.js'

const DAY_MS = 24 * 3_600_000
/** Entries are kept at least this long, so that a node can catch up from a backup of that age. */
const KEPT_MS = 7 * DAY_MS
/** A node that has not reported for this long is removed, and no longer holds back pruning. */
const FORGET_NODE_MS = 30 * DAY_MS
/** The shortest time between two samples of where the journal ends. */
const SAMPLE_MS = DAY_MS / 4

export const PRUNE_MS = { first: 60_000, later: 3_600_000 } as const

/** The journal's last entry and the store's deletion epoch at one time. Earlier releases recorded no epoch. */
type Sample = readonly [at: number, item: number, deletionEpoch?: number]

/** The replicated state of pruning. */
interface PruningRecord {
  readonly journal: string
  /**
   * Samples of the journal's last entry, oldest first. Entries have no timestamps, so their age is judged from these.
   */
  readonly ends: readonly Sample[]
  /** The last entry that a backup covers. */
  readonly backup?: number
  /** The deletion epoch up to which the journal no longer has the deleted events. */
  readonly prunedEpoch?: number
  /** The time up to which the journal no longer has the entries. */
  readonly prunedAt?: number
}

function recordIn(bytes: Uint8Array | undefined, journal: string): PruningRecord {
  const stored = bytes && (decodeRecord(bytes) as PruningRecord)
  return stored?.journal === journal ? stored : { journal, ends: [] }
}

const readRecord = async (state: StateLog, journal: string): Promise<PruningRecord> =>
  recordIn(await state.get('node', 'pruning'), journal)

const isOldAt =
  (now: number) =>
  ([at]: Sample): boolean =>
    now - at >= KEPT_MS

function changeRecord(
  state: StateLog,
  journal: string,
  change: (record: PruningRecord) => PruningRecord,
): Promise<Uint8Array | undefined> {
  return state.change('node', 'pruning', (bytes) => {
    const stored = recordIn(bytes, journal)
    const next = change(stored)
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
 * Removes the entries that are older than `KEPT_MS` and that all nodes have saved. A backup must cover them too,
 * because the nodes' disks may all be lost together.
 */
export async function prune(
  journal: Journal,
  state: StateLog,
  reports: ReadonlyMap<string, Report>,
  appliedIndex: AppliedIndex,
  deletionEpoch: number,
  now: number,
): Promise<void> {
  const isOld = isOldAt(now)
  const noted = await changeRecord(state, appliedIndex.journal, (record) => {
    const samples = withoutFutureSamples(record.ends, now)
    if (now - (samples.at(-1)?.[0] ?? 0) < SAMPLE_MS) return record
    const needed = samples.slice(Math.max(samples.findLastIndex(isOld), 0))
    return { ...record, ends: [...needed, [now, appliedIndex.n, deletionEpoch]] }
  })
  const { ends, backup = 0, prunedEpoch = 0, prunedAt = 0 } = recordIn(noted, appliedIndex.journal)
  const copies = [backup]
  for (const [id, report] of reports) {
    if (now - report.at >= FORGET_NODE_MS) await state.set('node', REPORTS + id, undefined, -1)
    else copies.push(report.journal === appliedIndex.journal ? report.item : 0)
  }
  // The entry at a node's applied index is kept, because the node compares its hash to detect a changed journal.
  const below = Math.min(ends.findLast(isOld)?.[1] ?? 0, ...copies)
  if (below <= 1) return
  await journal.prune(below)
  const [at = 0, , epoch = 0] = ends.findLast(([, item]) => item <= below) ?? []
  const pruned = { prunedEpoch: Math.max(epoch, prunedEpoch), prunedAt: Math.min(at, now) }
  if (epoch > prunedEpoch || pruned.prunedAt !== prunedAt)
    await changeRecord(state, appliedIndex.journal, (record) => ({ ...record, ...pruned }))
}

/** Returns the problem of a journal whose old entries no backup covers. */
export async function backupProblems(
  state: StateLog,
  journal: string,
  now: number,
): Promise<Problem[]> {
  const { ends, backup = 0 } = await readRecord(state, journal)
  const item = ends.findLast(isOldAt(now))?.[1] ?? 0
  if (item <= Math.max(backup, 1)) return []
  const message = `The journal keeps growing, because it is pruned only as far as a backup reaches, and ${backup === 0 ? 'there is none' : `the last one is more than ${KEPT_MS / DAY_MS} days old`}. Give a node a bucket, or run 'tetralog backup' on one regularly.`
  return [{ code: 'JOURNAL_NEEDS_BACKUP', message }]
}

/**
 * Returns the time by which the events that were deleted up to an epoch leave the journal, if all nodes and a backup have
 * their entries by then. Returns undefined if they have left it.
 */
export async function deletedDataUntil(
  state: StateLog,
  journal: string,
  deletionEpoch: number,
  now: number,
): Promise<number | undefined> {
  const { ends, prunedEpoch = 0 } = await readRecord(state, journal)
  if (deletionEpoch <= prunedEpoch) return undefined
  const sample = ends.find(([, , epoch = 0]) => epoch >= deletionEpoch)
  return prunedBy(sample, now)
}

/** Like `deletedDataUntil()`, for everything that was written before a time. */
export async function writtenDataUntil(
  state: StateLog,
  journal: string,
  time: number,
  now: number,
): Promise<number | undefined> {
  const { ends, prunedAt = 0 } = await readRecord(state, journal)
  if (time <= prunedAt) return undefined
  const sample = ends.find(([at]) => at >= time)
  return prunedBy(sample, now)
}

/** Returns the time by which the entries up to a sample are pruned, or those up to the next one. */
function prunedBy(sample: Sample | undefined, now: number): number {
  const sampledAt = sample?.[0] ?? now + SAMPLE_MS + PRUNE_MS.later
  return Math.max(sampledAt + KEPT_MS, now) + PRUNE_MS.later
}
