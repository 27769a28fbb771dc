// The settings that belong to a store with a bucket, rather than to the process that happens to write it. Each manifest
// records them for a replacement machine. The file BUCKET has a copy, which applies while the bucket is unavailable, or
// when the store moves to another prefix.
import type { RecordedSettings } from './format.js'

const DAY_MS = 86_400_000
export const DEFAULT_HISTORY_MS = 7 * DAY_MS

/** The settings that a process has opened the store with. A member is undefined if the process has left it out. */
export interface GivenSettings {
  readonly historyMs?: number | undefined
  readonly localBytes?: number | undefined
  readonly segmentMaxBytes?: number | undefined
  readonly deferPurge?: boolean | undefined
  /** Whether the option `durability` is 'bucket'. */
  readonly isDefaultDurability?: boolean | undefined
  /** Set for a command of the command line, such as `tetralog compact`, which has no settings of its own. */
  readonly isCommand?: boolean | undefined
}

/**
 * Returns the settings to record when a process becomes the writer. A maintenance command inherits all recorded
 * settings. Any other process inherits only `historyMs`, and only if it leaves that option out.
 */
export function settingsAfter(recorded: RecordedSettings, given: GivenSettings): RecordedSettings {
  const source = given.isCommand ? recorded : given
  return {
    historyMs: source.historyMs ?? recorded.historyMs,
    localBytes: source.localBytes,
    segmentMaxBytes: source.segmentMaxBytes,
    deferPurge: source.deferPurge || undefined,
    isDefaultDurability: source.isDefaultDurability || undefined,
  }
}

/** Returns the newer of a directory's settings and the bucket's. The directory's are newer if it uploaded last. */
export function laterSettings(
  ofDirectory: RecordedSettings,
  ofBucket: RecordedSettings | undefined,
  wasWriter: boolean,
): RecordedSettings {
  const [later, other = {}] =
    wasWriter || ofBucket === undefined ? [ofDirectory, ofBucket] : [ofBucket, ofDirectory]
  return { ...later, historyMs: later.historyMs ?? other.historyMs }
}

/** Returns a warning for each safeguard, such as a long history, that the given settings drop or weaken. */
export function lostSafeguards(
  recorded: RecordedSettings,
  given: GivenSettings,
  url: string,
): string[] {
  if (given.isCommand) return []
  const losses: string[] = []
  const { historyMs = Infinity } = given
  if (historyMs < (recorded.historyMs ?? 0))
    losses.push(
      `This process shortens the store's history from ${durationOf(recorded.historyMs as number)} to ${durationOf(historyMs)}. Once it writes the store, the restore points in ${url} that are older than that are deleted permanently. To keep them, leave out bucket.historyMs, or --bucket-history.`,
    )
  const leftOut = (setting: string, flag: string, effect: string): void =>
    void losses.push(
      `The store was last written with ${setting}, which this process leaves out. Once it writes the store, ${effect}. Set that option, or ${flag}, unless you mean to drop it.`,
    )
  if (recorded.isDefaultDurability && given.isDefaultDurability === undefined)
    leftOut(
      "durability: 'bucket'",
      '--durability bucket',
      `appends and consumers no longer wait for ${url}, so a lost machine can lose acknowledged events`,
    )
  if (recorded.deferPurge && given.deferPurge === undefined)
    leftOut(
      'bucket.deferPurge',
      '--defer-purge',
      `a compaction that purges data deletes all earlier restore points in ${url}`,
    )
  if (recorded.localBytes !== undefined && given.localBytes === undefined)
    leftOut(
      `bucket.localBytes: ${recorded.localBytes}`,
      '--local-bytes',
      `no more events move to ${url}, so the disk can fill up`,
    )
  return losses
}

/**
 * Whether the given settings add or strengthen a safeguard of the recorded ones, and weaken none. If so, a process that
 * opens a shared directory takes over from its writer.
 */
export function hasSaferSettings(recorded: RecordedSettings, given: GivenSettings): boolean {
  const next = settingsAfter(recorded, given)
  const compared = [
    (next.historyMs ?? -1) - (recorded.historyMs ?? -1),
    ...(['localBytes', 'deferPurge', 'isDefaultDurability'] as const).map(
      (name) => Number(next[name] !== undefined) - Number(recorded[name] !== undefined),
    ),
  ]
  return compared.some((change) => change > 0) && compared.every((change) => change >= 0)
}

function durationOf(ms: number): string {
  if (ms === 0 || ms % DAY_MS !== 0) return `${ms} ms`
  return ms === DAY_MS ? '1 day' : `${ms / DAY_MS} days`
}
