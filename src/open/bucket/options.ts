// Validates the option `bucket`.
import { isRecord } from '../../base/describe.js'
import { invalidArgument } from '../../base/errors.js'
import { boolean, integer, readFields } from '../../base/validate/options.js'
import { isRecordedSettings, type RecordedSettings } from '../../bucket/format.js'
import { type BucketLocation, checkLocation } from '../../bucket/location.js'
import type { GivenSettings } from '../../bucket/recorded-settings.js'
import { type BucketRecord, readBucketRecord } from '../../log/bucket-record.js'

const DAY_MS = 86_400_000

/** The validated option. It is plain data, so that it can be sent to the store's threads. */
export interface BucketSettings extends GivenSettings {
  readonly location: BucketLocation
  readonly intervalMs: number
  /** The name of the channel through which the store's vault is asked to upload first. */
  readonly vaultChannel?: string
}

export function bucketSettings(given: unknown, argument: string): BucketSettings {
  // Any other value may be a URL that contains a secret, so the message must not quote it.
  if (!isRecord(given) || given instanceof URL)
    throw invalidArgument(argument, "must be an object like { url: 's3://bucket/prefix' }")
  const {
    url,
    credentials,
    intervalMs = 1000,
    historyMs,
    localBytes,
    deferPurge,
  } = readFields(given, argument, [
    'url',
    'credentials',
    'intervalMs',
    'historyMs',
    'localBytes',
    'deferPurge',
  ])
  const count = (value: unknown, name: string): number | undefined =>
    value === undefined
      ? undefined
      : integer(value, `${argument}.${name}`, 0, Number.MAX_SAFE_INTEGER)
  return {
    location: checkLocation(url, credentials, argument),
    intervalMs: integer(intervalMs, `${argument}.intervalMs`, 1, DAY_MS),
    historyMs: count(historyMs, 'historyMs'),
    deferPurge:
      deferPurge === undefined ? undefined : boolean(deferPurge, `${argument}.deferPurge`),
    localBytes: count(localBytes, 'localBytes'),
  }
}

/** Returns the settings in a directory's record, or none if they are invalid. */
export const settingsIn = (record: BucketRecord | undefined): RecordedSettings =>
  record !== undefined && isRecordedSettings(record) ? record : {}

/**
 * Returns the settings for a maintenance command. `localBytes` and `segmentMaxBytes` come from the directory's record,
 * because the engine needs them before the bucket has answered.
 */
export async function commandSettings(given: unknown, directory: string): Promise<BucketSettings> {
  const { localBytes, segmentMaxBytes } = settingsIn(await readBucketRecord(directory))
  return {
    ...bucketSettings(given, 'options.bucket'),
    localBytes,
    segmentMaxBytes,
    isCommand: true,
  }
}
