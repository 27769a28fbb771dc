// The side of the payload hook that rewrites filters, for one state of the declarations.

import type { FilterRewriter, Selection } from '../../core/payload-hook.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import type { PersonalData } from './personal-data.js'

export class PersonalFilters implements FilterRewriter {
  readonly personal: PersonalData

  constructor(personal: PersonalData) {
    this.personal = personal
  }

  hasNames(fact: string, names: readonly string[]): boolean {
    return this.personal.hasNames(fact, names)
  }

  withOtherNames(filters: readonly CheckedFilter[], argument: string): readonly CheckedFilter[] {
    return this.personal.withOtherNames(filters, argument)
  }

  /** A mixed field is allowed, because missed-events.ts looks for events that have it encrypted. */
  forQuery(filters: readonly CheckedFilter[]): readonly CheckedFilter[] {
    return this.personal.blind(filters, 'filter', [])
  }

  forFollower(filters: readonly CheckedFilter[]): readonly CheckedFilter[] {
    return this.personal.blind(filters, 'filter', 'waits')
  }

  forCondition(filters: readonly CheckedFilter[]): readonly CheckedFilter[] {
    return this.personal.blind(filters, 'filter')
  }

  hasUnchecked(filters: readonly CheckedFilter[]): boolean {
    return this.personal.hasUnchecked(filters)
  }

  /** A search of the blind index also matches the events of erased subjects, which the selection drops. */
  selectionFor(filters: readonly CheckedFilter[]): Selection | undefined {
    const { personal } = this
    return personal.hasSearch(filters)
      ? (events, head) => personal.index.select(filters, events, head)
      : undefined
  }

  soughtFields(filter: CheckedFilter): ReturnType<FilterRewriter['soughtFields']> {
    const { personal } = this
    const { all = [], any = [] } = filter.tags ?? {}
    return personal
      .searchedFields(filter)
      .map((name) => [
        name,
        (value) => [...all, ...any].includes(personal.index.entryOf(name, value)),
      ])
  }
}
