// The query builder. Queries are immutable, so each method returns a new one.

import { inspect } from 'node:util'
import type {
  AppendCondition,
  Checkpoint,
  ClockInput,
  EventType,
  Pattern,
  Query,
  RecordedEvent,
} from '../../types/index.js'
import { checkRead } from '../addon/binding.js'
import { fromNative, invalidArgument } from '../errors/errors.js'
import { parseJson } from '../loop/platform.js'
import type { FilterRewriter } from '../payload-hook.js'
import { strictMethods } from '../validate/arity.js'
import { clockBound } from '../validate/clock.js'
import type { CheckedFilter } from './checked-filter.js'
import { Cursor, type ReadRequest, readAll } from './cursor.js'
import { eventRequest } from './event-request.js'
import {
  checkAllTags,
  checkEntities,
  checkFactPatterns,
  checkScopes,
  checkStrings,
} from './filter.js'
import { formatFilters, formatForInspect, type InspectArguments } from './inspection.js'
import { BaseReading } from './reading.js'
import type { Session } from './session.js'
import { querySpec } from './spec.js'
import { checkWindow, refuseTwoStarts, type Window } from './window.js'
import { writtenFilters } from './written-filters.js'

type Coordinate = 'entity' | 'fact' | 'scope'

export class LogQuery<E extends EventType = EventType>
  extends BaseReading<RecordedEvent<E>>
  implements Query<E>
{
  readonly #session: Session
  readonly #filters: readonly CheckedFilter[]
  readonly #window: Window
  /**
   * True if the filters come straight from the program, so that conditions on encrypted fields must still be translated
   * for the blind index.
   */
  readonly #needsBlinding: boolean

  constructor(
    session: Session,
    filters: readonly CheckedFilter[],
    window: Window,
    needsBlinding = false,
  ) {
    super()
    this.#needsBlinding = needsBlinding
    this.#session = session
    this.#filters = filters
    this.#window = window
  }

  /**
   * Returns the name of a window option that is set on a query. Returns undefined if none is, or if the value is not a
   * query.
   */
  static windowOf(value: object): string | undefined {
    if (!(#window in value)) return undefined
    const { from, after, asOf, limit, backwards } = value.#window
    if (from !== undefined) return 'from'
    if (after !== undefined) return 'after'
    if (asOf !== undefined) return 'asOf'
    if (limit !== undefined) return 'limit'
    return backwards === true ? 'backwards' : undefined
  }

  /** Returns a query's filters in their stored spelling. */
  static filtersOf(query: LogQuery): readonly CheckedFilter[] {
    return query.#filters
  }

  /** Returns a setting of the query that a subscription, projection or consumer could not honour, if there is one. */
  static unfollowable(query: LogQuery): string | undefined {
    const { orderBy, signal } = query.#window
    if (orderBy === 'clock') return "orderBy: 'clock'"
    return signal === undefined ? LogQuery.windowOf(query) : 'a signal'
  }

  get filters(): readonly CheckedFilter[] {
    return writtenFilters(this.#filters)
  }

  [inspect.custom](...inspecting: InspectArguments): string {
    const fieldsOf = (): object => {
      const { signal: _, isCurrent: __, ...window } = this.#window
      return { filters: formatFilters(this.#filters), ...window }
    }
    return formatForInspect('Query', fieldsOf, inspecting)
  }

  protected request(): ReadRequest<RecordedEvent<E>> {
    const window = this.#window
    try {
      const { filters: stored, rewriter } = this.#storedFilters()
      const filters = rewriter?.forQuery(stored) ?? stored
      const spec = (limit: number | undefined) => querySpec(filters, window, limit)
      const hook = this.#needsBlinding ? this.#session.hook : undefined
      const confirm = hook?.confirmationOf(filters, 'filter', window)
      return eventRequest<E>(this.#session, window, spec, rewriter?.selectionFor(filters), confirm)
    } catch (error) {
      // Defer the error until the spec is packed, so that the read rejects instead of throwing synchronously.
      return eventRequest<E>(this.#session, window, () => {
        throw error
      })
    }
  }

  /**
   * Returns the filters on the stored payloads, and what must rewrite them. This is done for each read, because `fact()` may be called after a field
   * was filtered, and the declaration of personal data may change while a program keeps a query.
   */
  #storedFilters(): {
    readonly filters: readonly CheckedFilter[]
    readonly rewriter?: FilterRewriter | undefined
  } {
    const session = this.#session
    // Internal filters were rewritten when they were saved or their reader started, but a field may have been renamed
    // since.
    if (!this.#needsBlinding) return { filters: session.withOtherNames(this.#filters) }
    return { filters: session.onStored(this.#filters, 'filter'), rewriter: session.hook?.filters }
  }

  /** Applies a change to every filter. Filters are alternatives, so a new restriction must be added to each. */
  #changeFilters(change: (filter: CheckedFilter) => CheckedFilter): LogQuery<E> {
    const filters = this.#filters.map((filter) => Object.freeze(change(filter)))
    return new LogQuery(this.#session, Object.freeze(filters), this.#window, this.#needsBlinding)
  }

  #coordinate(name: Coordinate, value: readonly Pattern[]): LogQuery<E> {
    return this.#changeFilters((filter) => {
      if (filter[name] !== undefined) throw setTwice(name)
      return { ...filter, [name]: value }
    })
  }

  fact<N extends EventType = E>(...anyOf: readonly unknown[]): Query<N> {
    return this.#coordinate('fact', checkFactPatterns(anyOf, 'fact')) as unknown as Query<N>
  }

  entity(...anyOf: readonly Pattern[]): Query<E> {
    return this.#coordinate('entity', checkEntities(anyOf, 'entity'))
  }

  scope(...anyOf: readonly Pattern[]): Query<E> {
    return this.#coordinate('scope', checkScopes(anyOf, 'scope'))
  }

  since(clock: ClockInput): Query<E> {
    const from = clockBound(clock, 'from', 'clock')
    return this.#changeFilters((filter) => {
      if (filter.clock?.from !== undefined) throw setTwice('since')
      return { ...filter, clock: Object.freeze({ ...filter.clock, from }) }
    })
  }

  until(clock: ClockInput): Query<E> {
    const to = clockBound(clock, 'to', 'clock')
    return this.#changeFilters((filter) => {
      if (filter.clock?.to !== undefined || filter.clock?.before !== undefined) {
        throw setTwice('until')
      }
      return { ...filter, clock: Object.freeze({ ...filter.clock, to }) }
    })
  }

  tagged(...allOf: readonly string[]): Query<E> {
    const tags = checkAllTags(allOf, 'tags')
    return this.#changeFilters((filter) => {
      const all = Object.freeze([...(filter.tags?.all ?? []), ...tags])
      return { ...filter, tags: Object.freeze({ ...filter.tags, all }) }
    })
  }

  taggedAny(...anyOf: readonly string[]): Query<E> {
    const any = checkStrings(anyOf, 'tags')
    return this.#changeFilters((filter) => {
      if (filter.tags?.any !== undefined) throw setTwice('taggedAny')
      return { ...filter, tags: Object.freeze({ ...filter.tags, any }) }
    })
  }

  #changeWindow(change: Window): Query<E> {
    return new LogQuery(
      this.#session,
      this.#filters,
      { ...this.#window, ...change },
      this.#needsBlinding,
    )
  }

  from(position: number): Query<E> {
    const change = { from: checkWindow.from(position, 'position') }
    refuseTwoStarts({ ...this.#window, ...change }, 'from')
    return this.#changeWindow(change)
  }

  after(position: number | Checkpoint): Query<E> {
    const change = { after: checkWindow.after(position, 'position') }
    refuseTwoStarts({ ...this.#window, ...change }, 'after')
    return this.#changeWindow(change)
  }

  asOf(position: number | Date): Query<E> {
    return this.#changeWindow({ asOf: checkWindow.asOf(position, 'position') })
  }

  limit(count: number): Query<E> {
    return this.#changeWindow({ limit: checkWindow.limit(count, 'count') })
  }

  backwards(): Query<E> {
    return this.#changeWindow({ backwards: true })
  }

  orderBy(order: 'position' | 'clock'): Query<E> {
    return this.#changeWindow({ orderBy: checkWindow.orderBy(order, 'order') })
  }

  signal(signal: AbortSignal): Query<E> {
    return this.#changeWindow({ signal: checkWindow.signal(signal, 'signal') })
  }

  async boundary(): Promise<{
    events: RecordedEvent<E>[]
    head: number
    unless: AppendCondition
  }> {
    const window = LogQuery.windowOf(this)
    if (window !== undefined) {
      throw invalidArgument(
        window,
        'cannot be used with boundary(), which covers all events that match: leave it out',
      )
    }
    const cursor = new Cursor(this.request())
    const events = await readAll(cursor)
    const head = cursor.head
    const { filters, rewriter } = this.#storedFilters()
    const match = writtenFilters(rewriter?.forCondition(filters) ?? filters)
    return { events, head, unless: { match, after: head } }
  }

  async explain(): Promise<{ plan: string; recordsTouched: number }> {
    const text = await new Cursor(this.request()).explain()
    return parseJson(text) as { plan: string; recordsTouched: number }
  }
}

strictMethods(LogQuery.prototype, [
  'since',
  'until',
  'from',
  'after',
  'asOf',
  'limit',
  'backwards',
  'orderBy',
  'signal',
  'boundary',
  'explain',
])

function setTwice(name: string): Error {
  return invalidArgument(name, 'is already set: a query can set it only once')
}

/** Runs the engine's validation on filters without reading. Call it before saving filters for later use. */
export function refuseInvalidFilters(session: Session, filters: readonly CheckedFilter[]): void {
  session.refuseIfClosed()
  try {
    checkRead(querySpec(filters, {}, undefined))
  } catch (error) {
    throw fromNative(error)
  }
}
