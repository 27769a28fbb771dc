// The settings that belong to a store with a bucket, rather than to the process that happens to write it. Each manifest
// records them for a replacement machine. The file BUCKET has a copy, which applies while the bucket is unavailable, or
// when the store moves to another prefix.
import type { RecordedSettings } from './format.js'

/** The settings that a process has opened the store with. A member is undefined if the process has left it out. */
export interface GivenSettings {
  readonly historyMs?: number | undefined
  readonly localBytes?: number | undefined
  readonly segmentMaxBytes?: number | undefined
  /** Whether the option `durability` is 'bucket'. */
  readonly isDefaultDurability?: boolean | undefined
  /** Set for a command of the command line, such as `tetralog compact`, which has no settings of its own. */
  readonly isCommand?: boolean | undefined
}

/** Fills the gaps in `first` from `second`. `localBytes` describes one disk, and so is never inherited. */
const merged = (first: RecordedSettings, second: RecordedSettings): RecordedSettings => ({
  historyMs: first.historyMs ?? second.historyMs,
  localBytes: first.localBytes,
  segmentMaxBytes: first.segmentMaxBytes ?? second.segmentMaxBytes,
  isDefaultDurability: first.isDefaultDurability ?? second.isDefaultDurability,
})

/**
 * Returns the settings that apply, and are recorded, when a process becomes the writer. It inherits those that it leaves
 * out. A maintenance command inherits `localBytes` too.
 */
export const settingsAfter = (recorded: RecordedSettings, given: GivenSettings): RecordedSettings =>
  merged(given.isCommand ? recorded : given, recorded)

/** Returns the newer of a directory's settings and the bucket's. The directory's are newer if it uploaded last. */
export const laterSettings = (
  ofDirectory: RecordedSettings,
  ofBucket: RecordedSettings | undefined,
  wasWriter: boolean,
): RecordedSettings =>
  wasWriter || ofBucket === undefined
    ? merged(ofDirectory, ofBucket ?? {})
    : merged(ofBucket, ofDirectory)

/**
 * Whether the given settings add or strengthen a safeguard of the recorded ones, and weaken none. If so, a process that
 * opens a shared directory takes over from its writer.
 */
export function hasSaferSettings(recorded: RecordedSettings, given: GivenSettings): boolean {
  const next = settingsAfter(recorded, given)
  const compared = [
    (next.historyMs ?? -1) - (recorded.historyMs ?? -1),
    Number(next.localBytes !== undefined) - Number(recorded.localBytes !== undefined),
    Number(next.isDefaultDurability === true) - Number(recorded.isDefaultDurability === true),
  ]
  return compared.some((change) => change > 0) && compared.every((change) => change >= 0)
}
