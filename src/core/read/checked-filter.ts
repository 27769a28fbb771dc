// The form of a filter that `filter.ts` has validated.
import type { Bytes, ClockRange, Filter, Glob, Pattern } from '../../types/index.js'

/** A filter that was validated, copied and frozen. */
export interface CheckedFilter extends Filter {
  readonly entity?: readonly Pattern[]
  readonly fact?: readonly (string | Glob)[]
  readonly id?: readonly string[]
  readonly scope?: readonly Pattern[]
  readonly clock?: CheckedRange
}

export interface CheckedRange extends ClockRange {
  readonly from?: Bytes
  readonly to?: Bytes
  readonly before?: Bytes
}
