// The interface that the S3, folder and module back ends implement. `open.ts` adds the behaviour that they share.
import type { PageVisitor, ReadExtent, ServerTraits } from './bucket.js'
import type { Operation } from './retries.js'

/** The context of one call to a back end. */
export interface BackendCall {
  readonly signal: AbortSignal
  /** Retries an operation until it succeeds, throws a `Refusal`, or has made no progress for too long. */
  retry<T>(operation: Operation<T>): Promise<T>
}

/** A back end's error messages are shown to users, so they must not contain secrets. */
export interface Backend {
  /**
   * Whether to start a second attempt while the first makes no progress. This helps if one connection can hang while
   * others work.
   */
  readonly hedges: boolean
  readonly server?: ServerTraits
  put(key: string, body: Uint8Array, call: BackendCall): Promise<void>
  /** A range is never empty. Throws `ObjectTooLarge` if a whole object has more bytes than `extent` allows. */
  get(key: string, extent: ReadExtent, call: BackendCall): Promise<Buffer | undefined>
  /** The keys may come in any order, and more than once. */
  list(prefix: string, call: BackendCall, visit: PageVisitor, pageKeys?: number): Promise<void>
  /** See `Bucket.ageOf()`. */
  ageOf?(key: string, call: BackendCall): Promise<number>
  delete(key: string, call: BackendCall): Promise<void>
  close?(): void
}
