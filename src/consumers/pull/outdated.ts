// A program may begin to upcast a field at any time after a pull consumer that tests it was defined.

import type { KnownConversions } from '../../core/read/known-conversions.js'
import { refuseWrittenDue } from '../due.js'
import type { PullDefinition } from './calls.js'

/** Returns the error for a consumer whose filter or due time depends on a field that an upcast writes. */
export function refusalOfOutdated(
  { filters, due }: Pick<PullDefinition, 'filters' | 'due'>,
  conversions: KnownConversions,
): Error | undefined {
  try {
    conversions.checkStored(filters, 'filter')
    refuseWrittenDue(due, filters, conversions, 'stored')
    return undefined
  } catch (error) {
    return error as Error
  }
}

export const describeOutdated = (name: string, { message }: Error): string =>
  `The consumer '${name}' has stopped reading: ${message}`
