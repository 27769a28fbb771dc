// Validates the option `bucket`.
import { isRecord } from '../../base/describe.js'
import { invalidArgument } from '../../base/errors.js'
import { integer, readFields } from '../../base/validate/options.js'
import { type BucketLocation, checkLocation } from '../../bucket/location.js'

const DAY_MS = 86_400_000

/** Plain data, which crosses to the threads of a store. */
export interface BucketSettings {
  readonly location: BucketLocation
  readonly intervalMs: number
  readonly historyMs: number
  readonly localBytes: number | undefined
  /** The name of the channel on which the store's vault is asked to upload first. */
  readonly vaultChannel?: string
}

export function bucketSettings(given: unknown, argument: string): BucketSettings {
  // Anything else may be a URL with a secret, which a message must not quote.
  if (!isRecord(given) || given instanceof URL)
    throw invalidArgument(argument, "must be an object like { url: 's3://bucket/prefix' }")
  const {
    url,
    credentials,
    intervalMs = 1000,
    historyMs = 7 * DAY_MS,
    localBytes,
  } = readFields(given, argument, ['url', 'credentials', 'intervalMs', 'historyMs', 'localBytes'])
  return {
    location: checkLocation(url, credentials, argument),
    intervalMs: integer(intervalMs, `${argument}.intervalMs`, 1, DAY_MS),
    historyMs: integer(historyMs, `${argument}.historyMs`, 0, Number.MAX_SAFE_INTEGER),
    localBytes:
      localBytes === undefined
        ? undefined
        : integer(localBytes, `${argument}.localBytes`, 0, Number.MAX_SAFE_INTEGER),
  }
}
