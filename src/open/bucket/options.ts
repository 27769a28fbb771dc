// Validates the option `bucket`.
import { isRecord } from '../../base/describe.js'
import { invalidArgument } from '../../base/errors.js'
import { boolean, integer, readFields } from '../../base/validate/options.js'
import { type BucketLocation, checkLocation } from '../../bucket/location.js'
import { readBucketRecord } from '../../log/bucket-record.js'

const DAY_MS = 86_400_000

/** The validated option. It is plain data, so that it can be sent to the store's threads. */
export interface BucketSettings {
  readonly location: BucketLocation
  readonly intervalMs: number
  readonly historyMs: number
  readonly localBytes: number | undefined
  readonly deferPurge?: true | undefined
  /** The store's option, if it is set. */
  readonly segmentMaxBytes?: number | undefined
  /** Whether the store has `durability: 'bucket'`. */
  readonly isDefaultDurability?: boolean
  /** Whether a maintenance command opens the store. */
  readonly isCommand?: boolean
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
    historyMs = 7 * DAY_MS,
    localBytes,
    deferPurge = false,
  } = readFields(given, argument, [
    'url',
    'credentials',
    'intervalMs',
    'historyMs',
    'localBytes',
    'deferPurge',
  ])
  return {
    location: checkLocation(url, credentials, argument),
    intervalMs: integer(intervalMs, `${argument}.intervalMs`, 1, DAY_MS),
    historyMs: integer(historyMs, `${argument}.historyMs`, 0, Number.MAX_SAFE_INTEGER),
    deferPurge: boolean(deferPurge, `${argument}.deferPurge`) || undefined,
    localBytes:
      localBytes === undefined
        ? undefined
        : integer(localBytes, `${argument}.localBytes`, 0, Number.MAX_SAFE_INTEGER),
  }
}

/** Returns the settings for a maintenance command, which keeps to those with which the service last opened the store. */
export async function commandSettings(given: unknown, directory: string): Promise<BucketSettings> {
  const settings = bucketSettings(given, 'options.bucket')
  const { localBytes, segmentMaxBytes, deferPurge } = (await readBucketRecord(directory)) ?? {}
  // A command does not know how much history the service keeps, so it never expires restore points.
  return {
    ...settings,
    historyMs: Number.POSITIVE_INFINITY,
    localBytes,
    segmentMaxBytes,
    deferPurge,
    isCommand: true,
  }
}
