// Helpers for concurrent work with a bucket.
import { webcrypto } from 'node:crypto'
import { bucketReason } from '../core/errors/errors.js'

/** How many requests for small objects run concurrently. */
export const SMALL_AT_ONCE = 8

/**
 * Runs `work` on up to `atOnce` items at a time. After an error it starts no more, and rejects once the running ones
 * end.
 */
export async function inParallel<T>(
  items: readonly T[],
  atOnce: number,
  work: (item: T) => Promise<void>,
): Promise<void> {
  const errors: unknown[] = []
  let next = 0
  const run = async (): Promise<void> => {
    while (next < items.length && errors.length === 0)
      await work(items[next++] as T).catch((error: unknown) => void errors.push(error))
  }
  await Promise.all(Array.from({ length: atOnce }, run))
  if (errors.length > 0) throw errors[0]
}

export async function sha256(bytes: Uint8Array): Promise<string> {
  return Buffer.from(await webcrypto.subtle.digest('SHA-256', bytes as never)).toString('hex')
}

export const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex')

/** A rejection handler that returns undefined if an object is missing or damaged, and rethrows other errors. */
export function ignoreMissing(error: unknown): undefined {
  if (bucketReason(error) !== 'missing') throw error
}
