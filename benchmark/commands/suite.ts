// What the measurements of one run share.
import type { Settings } from '../measurement.js'
import type { IsSelected, Measure } from '../program.js'
import { measurementName } from './names.js'
import type { Rivals } from './rivals.js'

export interface Suite extends Settings {
  readonly rivals: Rivals
  readonly measure: Measure
  readonly isSelected: IsSelected
}

/** Returns a measurement's name for each number of callers, unless `--only` excludes it. */
export function selected(suite: Suite, subject: string, way: string, counts: readonly number[]) {
  return counts
    .map((callers) => ({ name: measurementName(subject, way, callers), callers }))
    .filter(({ name }) => suite.isSelected(name))
}
