import { oneOf } from '../../base/validate/options.js'
import { DURABILITY } from '../../native/layouts.js'
import type { Durability } from '../../types/index.js'

const DURABILITIES: readonly Durability[] = ['sync', 'interval', 'none']

/** Returns the engine's code for a durability. Undefined becomes 0, which selects the store's setting. */
export function durabilityNumber(value: unknown, argument: string): number {
  if (value === undefined) return DURABILITY.notGiven
  return DURABILITY[oneOf(value, argument, DURABILITIES)]
}
