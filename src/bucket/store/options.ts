// Validates the option `bucket`.
import { isRecord } from '../../core/errors/describe.js'
import { invalidArgument } from '../../core/errors/errors.js'
import { integer, readFields } from '../../core/validate/options.js'
import { isRecordedSettings, type RecordedSettings } from '../format.js'
import { type BucketLocation, checkLocation } from '../location.js'
import { type BucketRecord, readBucketRecord } from '../record.js'
import type { GivenSettings } from '../recorded-settings.js'

const DAY_MS = 86_400_000

/** The validated option. It is plain data, so that it can be sent to the store's threads. */
export interface BucketSettings extends GivenSettings {
  readonly location: BucketLocation
  readonly intervalMs: number
  /** The label of the prefix that the store may leave for this one. */
  readonly movedFrom?: string | undefined
  /** The name of the channel through which the store's vault is asked to upload first. */
  readonly vaultChannel?: string
}

/** What a process has said about the store's bucket. */
export interface BucketChoice {
  readonly bucket?: BucketSettings | undefined
  /** Set by `bucket: false`, which allows writing without the bucket. */
  readonly skipsBucket?: boolean | undefined
}

export function bucketChoice(given: unknown): BucketChoice {
  if (given === undefined) return {}
  if (given === false) return { skipsBucket: true }
  return { bucket: bucketSettings(given, 'options.bucket') }
}

export function bucketSettings(given: unknown, argument: string): BucketSettings {
  // Any other value may be a URL that contains a secret, so the message must not quote it.
  if (!isRecord(given) || given instanceof URL)
    throw invalidArgument(argument, "must be an object like { url: 's3://bucket/prefix' }")
  if ('deferPurge' in given)
    throw invalidArgument(
      `${argument}.deferPurge`,
      'no longer exists, because a compaction keeps the restore points: leave it out. To end them, call compact({ purgeBucket: true })',
    )
  const {
    url,
    credentials,
    intervalMs = 1000,
    historyMs,
    localBytes,
    movedFrom,
  } = readFields(given, argument, [
    'url',
    'credentials',
    'intervalMs',
    'historyMs',
    'localBytes',
    'movedFrom',
  ])
  if (movedFrom !== undefined && typeof movedFrom !== 'string')
    throw invalidArgument(`${argument}.movedFrom`, 'must be a string: the former URL')
  const count = (value: unknown, name: string): number | undefined =>
    value === undefined
      ? undefined
      : integer(value, `${argument}.${name}`, 0, Number.MAX_SAFE_INTEGER)
  return {
    location: checkLocation(url, credentials, argument),
    intervalMs: integer(intervalMs, `${argument}.intervalMs`, 1, DAY_MS),
    historyMs: count(historyMs, 'historyMs'),
    movedFrom,
    localBytes: count(localBytes, 'localBytes'),
  }
}

/** Returns the settings in a directory's record, or none if they are invalid. */
export const settingsIn = (record: BucketRecord | undefined): RecordedSettings =>
  record !== undefined && isRecordedSettings(record) ? record : {}

/**
 * Returns the settings for a maintenance command. `localBytes` comes from the directory's record, because the engine
 * needs it before the bucket has answered.
 */
export async function commandSettings(given: unknown, directory: string): Promise<BucketSettings> {
  const { localBytes } = settingsIn(await readBucketRecord(directory))
  return { ...bucketSettings(given, 'options.bucket'), localBytes, isCommand: true }
}
