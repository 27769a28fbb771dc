// The options that name a store's bucket and control uploads to it.

import type { BucketOptions, StoreOptions } from '../types/index.js'
import { byteCount, type Options, type OptionValues, UsageError, variable } from './command.js'
import { secondsOf } from './filters.js'
import { withFlag } from './flag-names.js'

/** The option of all commands that open the files of a store. */
export const BUCKET = {
  bucket: {
    type: 'string',
    once: true,
    value: 'URL',
    help: "the store's bucket, such as 's3://acme/shop'; default: TETRALOG_BUCKET",
  },
} as const satisfies Options

/** The option of all commands that may become the writer of a store. */
export const NO_BUCKET = {
  'no-bucket': {
    type: 'boolean',
    help: 'change a store without its bucket, as you would a copy; ignores TETRALOG_BUCKET',
  },
} as const satisfies Options

/** The options of a command that keeps uploading. */
export const UPLOADS = {
  ...BUCKET,
  ...NO_BUCKET,
  'bucket-interval': {
    type: 'string',
    value: 'TIME',
    help: 'the time between uploads; default: 1s',
  },
  'bucket-history': {
    type: 'string',
    value: 'TIME',
    help: 'how far back a restore can go; default: what the store has recorded, or 7d',
  },
  'bucket-moved-from': {
    type: 'string',
    value: 'URL',
    help: 'the bucket that the store has used so far, to move its backup to --bucket',
  },
  durability: {
    type: 'string',
    value: 'LEVEL',
    help: "'bucket' makes appends and consumers wait until their events are uploaded; default: what the store has recorded, or 'sync'",
  },
  'local-bytes': {
    type: 'string',
    value: 'BYTES',
    help: "keep this much on disk, such as '50GB', and older segments only in the bucket; default: TETRALOG_LOCAL_BYTES",
  },
} as const satisfies Options

/** Returns the bucket from the flags or the environment, or undefined if neither names one. */
export function bucketOf(values: OptionValues<typeof UPLOADS>): BucketOptions | undefined {
  if (values['no-bucket'] && values.bucket !== undefined)
    throw new UsageError('--bucket and --no-bucket contradict each other: remove one')
  const url = values['no-bucket'] ? undefined : (values.bucket ?? variable('TETRALOG_BUCKET'))
  const duration = (name: 'bucket-interval' | 'bucket-history'): number | undefined => {
    const text = values[name]
    if (text === undefined) return undefined
    if (url === undefined) throw new UsageError(`--${name} needs --bucket or TETRALOG_BUCKET`)
    const ms = /^\d+ms$/.test(text)
      ? Number.parseInt(text, 10)
      : (secondsOf(text) ?? Number.NaN) * 1000
    if (!Number.isNaN(ms)) return ms
    throw new UsageError(`--${name} must be a duration like 500ms, 10s, 12h or 30d, not '${text}'`)
  }
  const [intervalMs, historyMs] = [duration('bucket-interval'), duration('bucket-history')]
  return url === undefined ? undefined : { url, intervalMs, historyMs }
}

/** Like `bucketOf()`, but returns `false` for --no-bucket. */
export const writerBucketOf = (values: OptionValues<typeof UPLOADS>): StoreOptions['bucket'] =>
  bucketOf(values) ?? (values['no-bucket'] ? false : undefined)

/** Like `writerBucketOf()`, for a command that keeps uploading. */
export function uploadsOf(values: OptionValues<typeof UPLOADS>): StoreOptions['bucket'] {
  const bucket = writerBucketOf(values)
  const localBytes =
    byteCount(values['local-bytes'], '--local-bytes') ??
    (bucket === false
      ? undefined
      : byteCount(variable('TETRALOG_LOCAL_BYTES'), 'TETRALOG_LOCAL_BYTES'))
  if (!bucket && localBytes !== undefined)
    throw new UsageError('--local-bytes needs --bucket or TETRALOG_BUCKET')
  const { 'bucket-moved-from': movedFrom, durability = 'sync' } = values
  if (durability !== 'sync' && durability !== 'bucket')
    throw new UsageError(`--durability must be 'sync' or 'bucket', not '${durability}'`)
  if (!bucket && (movedFrom || durability === 'bucket'))
    throw new UsageError(
      `${movedFrom ? '--bucket-moved-from' : '--durability bucket'} needs --bucket or TETRALOG_BUCKET`,
    )
  return bucket && { ...bucket, localBytes, movedFrom }
}

const FLAGS = new Map(
  Object.entries({
    'options.bucket.url': '--bucket',
    'options.bucket.intervalMs': '--bucket-interval',
    'options.bucket.historyMs': '--bucket-history',
    'options.durability': '--durability',
    'options.asOf': '--as-of',
    'bucket.url': 'URL',
    'target.url': '--to-bucket',
    target: '--to-bucket',
  }),
)

/** Returns the message of an error about a bucket, with the command's flag for an invalid option. */
export const withBucketFlags = (error: unknown): string =>
  withFlag(error, (argument) => FLAGS.get(argument))
