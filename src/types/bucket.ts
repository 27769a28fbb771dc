// Buckets, and the back ends that users write for them.

/**
 * Why a bucket cannot be used:
 *
 * - `'unreachable'`: it does not answer, or keeps failing.
 * - `'refused'`: it denies access, is full, or does not exist.
 * - `'locked'`: another store is writing to this prefix.
 * - `'diverged'`: it holds another history than this store.
 * - `'missing'`: an object that is needed is not there.
 * - `'unconfigured'`: the call needs a bucket, but the store was opened without one.
 */
export type BucketReason =
  | 'unreachable'
  | 'refused'
  | 'locked'
  | 'diverged'
  | 'missing'
  | 'unconfigured'

/** The keys that sign requests to S3. */
export interface BucketCredentials {
  readonly accessKeyId: string
  readonly secretAccessKey: string
  /** Only temporary credentials have one. */
  readonly sessionToken?: string | undefined
}

/**
 * The default export of a module that keeps a backup in storage of your choice. The module is loaded in a worker thread, and
 * several calls may run at once. Keys look like relative paths, such as `leases/0000000001-ab12`.
 *
 * A call that throws is retried. Throw an error with `retryable: false` if that cannot help, as when access is denied. The
 * error's message is logged, so keep secrets out of it.
 */
export interface BucketBackend {
  /**
   * Stores or replaces an object, completely or not at all. Resolves when it is durable, and later calls of `get()` and `list()`
   * see it. It must not change `body`.
   */
  put(key: string, body: Uint8Array): Promise<unknown>
  /** Resolves with an object's bytes, or with undefined if there is no such object. A range past its end is cut short. */
  get(
    key: string,
    range?: { readonly offset: number; readonly length: number },
  ): Promise<Uint8Array | undefined>
  /** Resolves with all keys that begin with `prefix`, in any order. The prefix may be empty, or end in the middle of a name. */
  list(prefix: string): Promise<readonly string[]>
  /** Removes an object. A missing one is not an error. */
  delete(key: string): Promise<unknown>
}
