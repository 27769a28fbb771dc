// Continuous backup to a bucket, and restoring from one.

import type { BucketCredentials, BucketReason } from './bucket.js'
import type { IntegrityOptions } from './keys.js'
import type { OpenProgress } from './progress.js'

/** The location of one store's continuous backup. Each store needs a prefix of its own. */
export interface BucketAddress {
  /**
   * Where the backup is kept.
   *
   * - `s3://bucket/prefix` is an existing bucket in Amazon S3 or a compatible service. The parameter `region` defaults
   *   to `AWS_REGION`, and then to `us-east-1`. `endpoint` defaults to `AWS_ENDPOINT_URL_S3` or `AWS_ENDPOINT_URL`. Add
   *   `auth=aws` to use an IAM role or a profile, which requires `@aws-sdk/credential-provider-node`.
   * - A `file:` URL is a folder, such as a network share. Its parent must exist.
   * - A path is a module whose default export is a {@link BucketBackend}.
   */
  readonly url: string | URL
  /**
   * The credentials for S3. Default: the environment variables `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and
   * `AWS_SESSION_TOKEN`.
   */
  readonly credentials?: BucketCredentials | undefined
}

/** The settings of a continuous backup. */
export interface BucketOptions extends BucketAddress {
  /**
   * The time between uploads while there are changes, in milliseconds, up to a day. Each upload first syncs the log,
   * whatever the store's durability. Default: 1000.
   */
  readonly intervalMs?: number | undefined
  /**
   * How far back a restore can go, in milliseconds. Data that a compaction has purged stays in the bucket for that long,
   * unless it is called with `purgeBucket`. Default: the value that the store has recorded, or else 7 days.
   */
  readonly historyMs?: number | undefined
  /**
   * The URL to which the store has uploaded so far, as the refusal of another `url` shows it. It allows the backup to
   * move from there to `url`. No purge reaches the former prefix, so keep this option until you have deleted it: meanwhile
   * `erase()` reports that the data may still be there.
   */
  readonly movedFrom?: string | undefined
  /**
   * How many bytes of the newest log files to keep on disk. Older files become *cold*: they exist only in the bucket,
   * and reads fetch their events from there. With 0, every full file becomes cold. Indexes always stay on disk.
   * Default: no limit.
   */
  readonly localBytes?: number | undefined
}

/** The status of a continuous backup. */
export interface BucketStats {
  /** The bucket's URL, without secrets. */
  readonly url: string
  /** The position of the newest uploaded event. It is -1 if there is none, or the bucket has not responded yet. */
  readonly position: number
  /** How long the oldest write that is not uploaded has been waiting, in milliseconds. It is 0 if there is none. */
  readonly lagMs: number
  /** The uncompressed size of the log files that exist only in the bucket. */
  readonly coldBytes: number
  /**
   * Why uploads are failing, or else why a subscription, projection or consumer is waiting for cold events. It is
   * `undefined` if both work. The reason is `'local'` if the store itself cannot be read, for example because it is damaged.
   */
  readonly problem:
    | { readonly reason: BucketReason | 'local'; readonly message: string }
    | undefined
}

/** The options of {@link Store.restore}. */
export interface RestoreOptions {
  /**
   * Restores the last upload at or before this time or position. The result has no event that was recorded after the
   * time. A deletion has no position, so pass a time to go back before one.
   * A position that the backup has not reached is refused. Default: the newest upload.
   */
  readonly asOf?: Date | number | undefined
  /**
   * The keys of a protected store, so that its MACs are checked too. Set `since` to detect a rollback of the bucket.
   */
  readonly integrity?: IntegrityOptions | undefined
  /** Aborting it stops the restore, which rejects with `signal.reason`. A target directory is left empty. */
  readonly signal?: AbortSignal | undefined
  /** Called every 100 ms while the store is downloaded and verified. */
  readonly onProgress?: ((progress: OpenProgress) => void) | undefined
}

/** A state of the store that a bucket can restore. Each upload creates one. */
export interface RestorePoint {
  /** The position of the newest event, or -1 if there is none. */
  readonly position: number
  /** When the store was in this state. If the clocks of its machine and the bucket disagree, the later one counts. */
  readonly at: Date
  /**
   * Present if a restore by time has left out the next points, because a wrong clock leaves it open whether they are
   * later than `asOf`. Pass a position to get one of them.
   */
  readonly endedEarly?: true
}
