// Continuous backup to a bucket, and restoring from one.
import type { BucketCredentials, BucketReason } from './bucket.js'
import type { OpenProgress, StoreOptions } from './store.js'

/** A prefix of a bucket, which holds the backup of one store. */
export interface BucketAddress {
  /**
   * `s3://bucket/prefix`, with the optional parameters `endpoint`, `region` and `auth=aws`; the `file:` URL of a folder; or the
   * path of a module whose default export is a {@link BucketBackend}.
   */
  readonly url: string | URL
  /** Default: the variables `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and `AWS_SESSION_TOKEN`. */
  readonly credentials?: BucketCredentials | undefined
}

export interface BucketOptions extends BucketAddress {
  /** The time between uploads, if anything has changed. Default: 1000. */
  readonly intervalMs?: number | undefined
  /** How far back a restore can go. Default: 7 days. */
  readonly historyMs?: number | undefined
  /**
   * Above this size of the segments on disk, the oldest become cold: their events stay only in the bucket, and are read from there.
   * Default: all segments stay on disk.
   */
  readonly localBytes?: number | undefined
}

export interface BucketStats {
  /** The URL, without secrets. */
  readonly url: string
  /** The newest event in the bucket; -1 if there is none, or the bucket has not answered yet. */
  readonly position: number
  /** The most time for which a write has been waiting for its upload. It is 0 if the bucket has everything. */
  readonly lagMs: number
  /** The size of the cold segments before compression. */
  readonly coldBytes: number
  /** Why uploads fail. The reason is `'local'` if the store cannot be read, for example because it is damaged. */
  readonly problem:
    | { readonly reason: BucketReason | 'local'; readonly message: string }
    | undefined
}

export interface RestoreOptions {
  /** Restores the last upload up to this time or position. Default: the newest. */
  readonly asOf?: Date | number | undefined
  /** The keys of a protected store, to check its MACs too. */
  readonly integrity?: StoreOptions['integrity']
  /** Stops on an abort, and rejects with `signal.reason`. A directory is left empty. */
  readonly signal?: AbortSignal | undefined
  /** Called every 100 ms, while the store is downloaded and verified. */
  readonly onProgress?: ((progress: OpenProgress) => void) | undefined
}

/** A moment to which a store can be restored. */
export interface RestorePoint {
  /** The newest event; -1 if there is none. */
  readonly position: number
  /** When the store was in this state. */
  readonly at: Date
}
