// The interface through which the rest of the package uses S3, a folder or a module.

/** Backblaze B2 may reorder the writes of one key within a second. Writes that are this far apart keep their order. */
export const REORDERING_MS = 1100

export interface ByteRange {
  readonly offset: number
  readonly length: number
}

/** What to read of an object: a range, or all of it if it has at most this many bytes. */
export type ReadExtent = ByteRange | number

/** The maximum size of a lease, a probe, or a response that does not contain an object. */
export const SMALL_OBJECT_BYTES = 64 * 1024

/** Receives one page of a listing, and returns whether the listing should continue. */
export type PageVisitor = (keys: readonly string[]) => boolean | Promise<boolean>

/** What is known about a server from its responses. */
export interface ServerTraits {
  /** The server's clock minus this thread's monotonic clock. */
  clockOffset?: number
  /** The server's clock minus this machine's wall clock. */
  wallClockOffset?: number
  /** Whether the server keeps, or may keep, old versions of replaced and deleted objects. */
  keepsVersions?: boolean
}

/**
 * The objects below one prefix. Keys are relative to the prefix, and consist of names separated by single slashes.
 *
 * Every call retries transient failures. It rejects with ERR_BUCKET, whose reason is 'unreachable' or 'refused', or
 * with its signal's reason. As on any network, a put or delete that was retried or rejected may still take effect
 * later.
 */
export interface Bucket {
  /** A URL without secrets. */
  readonly label: string
  /** Undefined for a folder. */
  readonly server?: Readonly<ServerTraits> | undefined
  /** Stores an object atomically and durably. `body` is not copied, so never change or transfer it afterwards. */
  put(key: string, body: Uint8Array, signal?: AbortSignal): Promise<void>
  /**
   * Resolves with undefined if there is no such object. A range beyond its end is truncated, possibly to no bytes. An
   * object that is too large counts as damaged, so the call rejects as 'missing'.
   */
  get(key: string, extent: ReadExtent, signal?: AbortSignal): Promise<Buffer | undefined>
  /** Resolves with all keys that begin with `prefix`, sorted by their UTF-8 bytes. Only a probe sets `pageKeys`. */
  list(prefix: string, signal?: AbortSignal, pageKeys?: number): Promise<string[]>
  /**
   * Lists the same keys page by page, so that their number does not affect the memory that is needed. They come in any
   * order, and some may come twice. `visit` may delete the objects of its page.
   */
  scan(prefix: string, visit: PageVisitor, signal?: AbortSignal): Promise<void>
  /** Resolves with an object's age by the clock of a folder's file system, or with undefined for other buckets. */
  ageOf(key: string, signal?: AbortSignal): Promise<number | undefined>
  /** A missing object is not an error. */
  delete(key: string, signal?: AbortSignal): Promise<void>
  /** Closes the connections. Running and later calls reject as 'unreachable'. */
  close(): void
}
