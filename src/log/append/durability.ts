import { oneOf } from '../../base/validate/options.js'
import { DURABILITY } from '../../native/layouts.js'
import type { Durability } from '../../types/index.js'

const DURABILITIES: readonly Durability[] = ['sync', 'interval', 'none']

/** The engine's number of a durability; 0 if none is given, which means the store's own or the default. */
export function durabilityNumber(value: unknown, argument: string): number {
  if (value === undefined) return DURABILITY.notGiven
  return DURABILITY[oneOf(value, argument, DURABILITIES)]
}
