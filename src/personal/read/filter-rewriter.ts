// The side of the payload hook that rewrites filters, for one state of the declarations.

import type { FilterRewriter, Selection } from '../../core/payload-hook.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import type { Session } from '../../core/read/session.js'
import type { Window } from '../../core/read/window.js'
import { refuseIfEventsMissed } from './encrypted-fields.js'
import type { MixedField } from './mixed-fields.js'
import type { PersonalData } from './personal-data.js'

export class PersonalFilters implements FilterRewriter {
  readonly personal: PersonalData
  readonly #session: Session

  constructor(personal: PersonalData, session: Session) {
    this.personal = personal
    this.#session = session
  }

  hasNames(fact: string, names: readonly string[]): boolean {
    return this.personal.hasNames(fact, names)
  }

  withOtherNames(filters: readonly CheckedFilter[], argument: string): readonly CheckedFilter[] {
    return this.personal.withOtherNames(filters, argument)
  }

  /**
   * A read fails if its filters would miss events that have a mixed field encrypted (see mixed-fields.ts). That check runs
   * after the first batch is fetched, so that it covers every event that the read can see.
   */
  forQuery(
    given: readonly CheckedFilter[],
    window: Window,
  ): ReturnType<FilterRewriter['forQuery']> {
    const mixed: MixedField[] = []
    const filters = this.personal.blind(given, 'filter', mixed)
    const select = this.selectionFor(filters)
    if (mixed.length === 0) return { filters, select }
    let checked: Promise<void> | undefined
    return {
      filters,
      select: async (events, head) => {
        checked ??= refuseIfEventsMissed(this.#session, mixed, window)
        await checked
        return select?.(events, head) ?? [...events]
      },
    }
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
