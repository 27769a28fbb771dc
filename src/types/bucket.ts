// Buckets: why they fail, their credentials, and the interface for custom back ends.

/**
 * Why a bucket cannot be used.
 *
 * - `'unreachable'`: it does not respond, or keeps failing. A retry may succeed.
 * - `'refused'`: it denies access, is full, or does not exist.
 * - `'locked'`: another store is writing to this prefix. A retry may succeed.
 * - `'diverged'`: it holds a different history from this store's, or the store uploads to another prefix.
 * - `'missing'`: an object that the store needs is missing or has the wrong contents.
 * - `'unconfigured'`: the store or the call needs a bucket, but the options name none.
 */
export type BucketReason =
  'unreachable' | 'refused' | 'locked' | 'diverged' | 'missing' | 'unconfigured'

/** The credentials that sign requests to S3. */
export interface BucketCredentials {
  /** The access key id, as in `AWS_ACCESS_KEY_ID`. */
  readonly accessKeyId: string
  /** The secret access key, as in `AWS_SECRET_ACCESS_KEY`. */
  readonly secretAccessKey: string
  /** The session token of temporary credentials, as in `AWS_SESSION_TOKEN`. */
  readonly sessionToken?: string | undefined
}

/**
 * A custom back end, which keeps the continuous backup in storage of your choice. Make it the default export of a
 * module, and pass the module's path as the bucket's `url`.
 *
 * The module is loaded in a worker thread, and receives neither credentials nor parameters. Several calls may run at
 * once. Keys look like relative paths, such as `leases/0000000001-ab12`. Set timeouts on your requests, because the
 * store cannot see their progress.
 *
 * A call that throws is retried. If a retry cannot help, as when access is denied, throw an error with
 * `retryable: false`. The error's message is logged, so keep secrets out of it.
 */
export interface BucketBackend {
  /**
   * Stores or replaces an object atomically. It must resolve only when the object is durable and visible to later calls
   * of `get()` and `list()`. It must not change `body`.
   */
  put(key: string, body: Uint8Array): Promise<unknown>
  /**
   * Returns an object's bytes, or `undefined` if there is no such object. If `range` extends past the end of the
   * object, it returns the bytes up to the end.
   */
  get(
    key: string,
    range?: { readonly offset: number; readonly length: number },
  ): Promise<Uint8Array | undefined>
  /**
   * Returns all keys that begin with `prefix`, in any order. The prefix may be empty, or end in the middle of a name.
   */
  list(prefix: string): Promise<readonly string[]>
  /**
   * Returns the next keys that begin with `prefix` and sort after `after`, in ascending order, such as a thousand of
   * them. `after` is empty for the first page, and an empty array ends the listing. Without this method, garbage
   * collection holds the keys of all uploads in memory.
   */
  listPage?(prefix: string, after: string): Promise<readonly string[]>
  /** Removes an object. It must succeed if the object does not exist. */
  delete(key: string): Promise<unknown>
}
