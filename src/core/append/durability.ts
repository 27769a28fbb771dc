// Validates the option `durability` of an append, and declares how the append queue waits for the bucket.

import type { AppendOptions, Durability, Receipt } from '../../types/index.js'
import { DURABILITY } from '../addon/layouts.js'
import { oneOf } from '../validate/options.js'

const DURABILITIES: readonly (Durability | 'bucket')[] = ['sync', 'interval', 'none', 'bucket']

/** Returns the engine's code for a durability. Undefined becomes 0, which selects the store's setting. */
export function durabilityNumber(value: unknown, argument: string): number {
  if (value === undefined) return DURABILITY.notGiven
  const level = oneOf(value, argument, DURABILITIES)
  return DURABILITY[level === 'bucket' ? 'sync' : level]
}

/**
 * Reads an option before the append is packed. An error from a getter is ignored here, because packing reports it
 * later.
 */
export function peekOption<K extends 'durability' | 'signal'>(
  options: unknown,
  name: K,
): AppendOptions[K] {
  try {
    return (options as AppendOptions | undefined)?.[name]
  } catch {
    return undefined
  }
}

/** The methods of `BucketDurability` that appends use. */
export interface BucketWait {
  appliesToAppend(options: unknown): boolean
  refuseIfUnavailable(): void
  after(append: () => Receipt | Promise<Receipt>, signal?: AbortSignal): Promise<Receipt>
}
