// What the clients of S3, folders and modules implement. `open.ts` adds what they have in common.
import type { ByteRange } from './bucket.js'
import type { Operation } from './retries.js'

/** One call of a bucket's method. */
export interface Call {
  readonly signal: AbortSignal
  /** Repeats an operation until it succeeds, throws a `Refusal`, or has made no progress for too long. */
  retry<T>(operation: Operation<T>): Promise<T>
}

/** The messages of its errors are shown to users, so they must not contain secrets. */
export interface Backend {
  /** Whether a silent attempt gets a second one beside it. That helps where one connection can hang while others work. */
  readonly hedges: boolean
  put(key: string, body: Uint8Array, call: Call): Promise<void>
  /** A range has at least one byte. */
  get(key: string, range: ByteRange | undefined, call: Call): Promise<Buffer | undefined>
  /** The keys may come in any order. */
  list(prefix: string, call: Call): Promise<readonly string[]>
  delete(key: string, call: Call): Promise<void>
  close?(): void
}
