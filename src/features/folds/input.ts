// The input of a state: the events of an entity, or all that match filters. Each input has offsets between its events, and a
// condition that fails an append if the input has advanced past an offset.

import { describe } from '../../base/describe.js'
import { hasCode, historyHidden, invalidArgument, type TetralogError } from '../../base/errors.js'
import { stringifyJson } from '../../base/platform.js'
import { entityName } from '../../base/validate/entity-name.js'
import type { StoreContext } from '../../log/context.js'
import { eventRequest } from '../../log/read/event-request.js'
import type { CheckedFilter } from '../../log/read/filter.js'
import { admits } from '../../log/read/patterns.js'
import { Cursor } from '../../log/read/reading.js'
import { querySpec, streamSpec } from '../../log/read/spec.js'
import type { Window } from '../../log/read/window.js'
import { keyOfEntity, keyOfFilters, type StateKey } from '../../log/state/saved-states.js'
import { followedFilters } from '../../log/subscribe/options.js'
import type {
  AppendCondition,
  AppendOptions,
  EventType,
  Fold,
  Glob,
  Receipt,
  RecordedEvent,
} from '../../types/index.js'
import { lossAmong, newestExpired, newestNeeded } from '../snapshots/expired.js'
import { REFUSE_LOST_STATE } from './calls.js'
import type { StateKeys } from './encrypted-states.js'

/** What a fold says about the events that it gets. */
type Needs = { readonly [K in 'facts' | 'decrypt']?: Fold<unknown>[K] | undefined }

/** Where a read of events ends, and what stops it. */
export type Bounds = Pick<Window, 'signal'> & { readonly asOf?: number }

const ONE_EVENT = { limit: 1, decrypt: false }

/** A state, and the offset of its input up to which it goes. */
export interface StateAtOffset<S> {
  readonly state: S
  readonly offset: number
  readonly keys?: StateKeys
}

/** The offset that a read has reached, and the position of the newest event up to there. */
export interface ReadOffset {
  readonly offset: number
  readonly position: number
}

/** The events of an input that follow an offset. -1 is the offset before all events. */
export interface InputRange {
  readonly after: number
  /** Set for some facts of an entity, which are found by position: the first position, and the entity's newest event. */
  readonly from?: number
  readonly end?: ReadOffset
}

export interface FoldInput<E extends EventType> {
  /** Identifies the input among others. */
  readonly key: string
  /** Undefined for a query. */
  readonly entity: string | undefined
  /** The filters of a query, as they were given. */
  readonly given?: readonly CheckedFilter[]
  /** The facts that the state is about, if these are not all. */
  readonly facts: readonly string[] | undefined
  /** The filters of its events, unless they are those of one entity. */
  readonly filters?: readonly CheckedFilter[]
  /** Selects the input among the events of a command's own append. Undefined if all belong to it. */
  readonly ownFilters: readonly CheckedFilter[] | undefined
  /** Whether its events may come with plaintext. */
  readonly hasPlaintext: boolean
  /** Makes the cursor for a read of its events. */
  cursor(spec: () => Uint8Array, signal?: AbortSignal): Cursor<RecordedEvent<E>>
  rangeAfter(offset: number, bounds: Bounds): InputRange | Promise<InputRange>
  /** Packs the read of a range. */
  specOf(range: InputRange, bounds: Bounds): Uint8Array
  /** Returns the offset after a range that was read up to a head. */
  endOf(range: InputRange, head: number, last: RecordedEvent<E> | undefined): ReadOffset
  /** Returns the offset after a command's own append. */
  offsetAfter(receipt: Receipt): number
  /** Whether the log had reached an offset when it ended with a position. */
  isWithin(offset: number, asOf: number): boolean | Promise<boolean>
  /** Returns the error for events after an offset that a state needs and that only retention rules hide, or that are lost. */
  hiddenAfter(
    offset: number,
    bounds: Bounds,
    fold: string | undefined,
  ): Promise<TetralogError | undefined>
  /** Names the snapshots of a fold. */
  stateKey(fold: string): StateKey
  /** Makes an append fail if there are events after an offset. */
  condition(offset: number): Pick<AppendOptions, 'expect' | 'unless'>
  /** Whether an append has failed because of that condition. */
  isConflict(error: TetralogError): boolean
}

abstract class Input<E extends EventType> {
  readonly facts: readonly string[] | undefined
  readonly hasPlaintext: boolean
  declare readonly filters?: readonly CheckedFilter[]
  protected readonly open: StoreContext
  /** The fold's option. */
  readonly #decrypt: boolean | undefined

  constructor(open: StoreContext, { facts, decrypt }: Needs) {
    this.facts = facts
    this.hasPlaintext = open.session.keys !== undefined && decrypt !== false
    this.open = open
    this.#decrypt = decrypt
  }

  cursor(spec: () => Uint8Array, signal?: AbortSignal): Cursor<RecordedEvent<E>> {
    const window = { signal, decrypt: this.#decrypt }
    return new Cursor(eventRequest<E>(this.open.session, window, spec, this.filters))
  }
}

/** The events of an entity. Its offsets are versions. */
export class EntityInput<E extends EventType> extends Input<E> implements FoldInput<E> {
  readonly entity: string

  constructor(open: StoreContext, entity: string, needs: Needs) {
    super(open, needs)
    this.entity = entity
  }

  get key(): string {
    return this.entity
  }

  get ownFilters(): readonly CheckedFilter[] | undefined {
    return this.facts && [this.#filter()]
  }

  rangeAfter(version: number, { asOf }: Bounds): InputRange | Promise<InputRange> {
    return this.facts === undefined ? { after: version } : this.#rangeOfFacts(version, asOf)
  }

  specOf({ after, from = 0, end }: InputRange, { asOf }: Bounds): Uint8Array {
    if (end === undefined) return streamSpec(this.entity, { after, asOf }, undefined)
    return querySpec([this.#filter()], { from, asOf: end.position }, undefined)
  }

  endOf({ after, end }: InputRange, _: number, last: RecordedEvent<E> | undefined): ReadOffset {
    return end ?? { offset: last?.version ?? after, position: last?.position ?? -1 }
  }

  offsetAfter({ lastVersion }: Receipt): number {
    return lastVersion
  }

  async isWithin(version: number, asOf: number): Promise<boolean> {
    if ((await this.#first({ after: version - 1, asOf })) !== undefined) return true
    // A retention rule may have hidden the event.
    return (await newestExpired(this.open.session, this.entity, version - 1, asOf)) >= 0
  }

  async hiddenAfter(
    version: number,
    { asOf }: Bounds,
    fold: string | undefined,
  ): Promise<TetralogError | undefined> {
    const state = { name: fold, facts: this.facts }
    const expired = await newestNeeded(this.open, this.entity, state, version, asOf)
    if (expired < 0) return undefined
    const loss = await lossAmong(
      this.open.session,
      [this.#filter()],
      asOf === undefined ? {} : { asOf },
    )
    return loss?.code === 'ERR_HISTORY_HIDDEN' && loss.version === expired
      ? loss
      : historyHidden(this.entity, expired)
  }

  stateKey(fold: string): StateKey {
    return keyOfEntity(this.entity, fold)
  }

  condition(version: number): { readonly expect: number } {
    return { expect: version }
  }

  isConflict(error: TetralogError): boolean {
    return error.code === 'ERR_WRONG_EXPECTED_VERSION'
  }

  #filter(): CheckedFilter {
    const entity = [{ exact: this.entity }]
    return this.facts === undefined ? { entity } : { entity, fact: this.facts }
  }

  /** Returns the first event of any fact in a window, as a list. Its payload stays encrypted. */
  #first(window: Window): Promise<RecordedEvent[] | undefined> {
    const spec = () => streamSpec(this.entity, window, 1)
    return new Cursor(eventRequest(this.open.session, ONE_EVENT, spec)).pull()
  }

  /** The range ends with the newest event of any fact, because the expected version covers all of them. */
  async #rangeOfFacts(after: number, asOf: number | undefined): Promise<InputRange> {
    const [newest] = (await this.#first({ asOf, backwards: true })) ?? []
    const { version = -1, position = -1 } = newest ?? {}
    if (version > after) {
      const [next] = after < 0 ? [] : ((await this.#first({ after, asOf: position })) ?? [newest])
      return { after, from: next?.position ?? 0, end: { offset: version, position } }
    }
    const { session } = this.open
    // A snapshot outlives deletions of other facts, which may have taken the event of its version.
    const offset =
      version === after || session.isAtEpoch(0)
        ? after
        : Math.max(version, await newestExpired(session, this.entity, version, asOf))
    return { after, end: { offset, position: -1 } }
  }
}

/** The events that match filters. Its offsets are positions. */
export class MatchInput<E extends EventType> extends Input<E> implements FoldInput<E> {
  readonly entity = undefined
  /** Begins with a NUL, which no entity has. */
  readonly key: string
  readonly given: readonly CheckedFilter[]
  /** The filters of the events that the state is made of. */
  override readonly filters: readonly CheckedFilter[]

  /** A server passes the `key` of its client. */
  constructor(
    open: StoreContext,
    given: readonly CheckedFilter[],
    needs: Needs,
    key = `\0${stringifyJson(given)}`,
  ) {
    super(open, needs)
    const { facts } = needs
    this.key = key
    this.given = given
    this.filters = facts === undefined ? given : given.map((filter) => withFacts(filter, facts))
  }

  get ownFilters(): readonly CheckedFilter[] {
    return this.filters
  }

  rangeAfter(position: number): InputRange {
    return { after: position }
  }

  specOf({ after }: InputRange, { asOf }: Bounds): Uint8Array {
    return querySpec(this.filters, { after, asOf }, undefined)
  }

  endOf(_: InputRange, head: number): ReadOffset {
    return { offset: head, position: head }
  }

  offsetAfter({ lastPosition }: Receipt): number {
    return lastPosition
  }

  isWithin(position: number, asOf: number): boolean {
    return position <= asOf
  }

  /** Only a read model is to have what nobody sees any more, and it is all in its saved state. */
  async hiddenAfter(
    position: number,
    { asOf }: Bounds,
    fold: string | undefined,
  ): Promise<TetralogError | undefined> {
    const { session, writer } = this.open
    if (!session.native.hasExpired) return undefined
    const loss = await lossAmong(session, this.filters, {
      after: position,
      ...(asOf !== undefined && { asOf }),
    })
    if (loss !== undefined || position >= 0 || asOf !== undefined || fold === undefined) return loss
    try {
      await writer.call(REFUSE_LOST_STATE, { key: this.stateKey(fold), hasState: false })
      return undefined
    } catch (error) {
      if (hasCode(error, 'ERR_HISTORY_HIDDEN')) return error as TetralogError
      throw error
    }
  }

  stateKey(fold: string): StateKey {
    return keyOfFilters(this.key.slice(1), fold)
  }

  condition(position: number): { readonly unless: AppendCondition } {
    return { unless: { match: this.filters, after: position } }
  }

  isConflict(error: TetralogError): boolean {
    return error.code === 'ERR_CONDITION_FAILED'
  }
}

/** Each filter is combined with each of a fold's facts, so a server limits their product before it does that work. */
export function combinationsOf(
  filters: readonly Pick<CheckedFilter, 'fact'>[],
  facts: readonly unknown[],
): number {
  const patterns = filters.reduce((sum, { fact }) => sum + 1 + (fact?.length ?? 0), 1)
  return patterns * Math.max(facts.length, 1)
}

/** Leaves only some facts to a filter. */
function withFacts(filter: CheckedFilter, facts: readonly string[]): CheckedFilter {
  const matching = (one: string | Glob): string[] =>
    facts.filter((fact) =>
      typeof one === 'string' ? fact === one : admits({ fact: [one] }, 'fact', fact),
    )
  const fact = filter.fact?.flatMap(matching) ?? facts
  return Object.freeze({ ...filter, fact: Object.freeze([...fact]) })
}

/** Returns the input for the filters of a program. The values of searchable fields get no further than this. */
export function matchInputOf<E extends EventType>(
  open: StoreContext,
  given: readonly CheckedFilter[],
  needs: Needs,
): MatchInput<E> {
  const input = new MatchInput<E>(open, given, needs)
  const { personal } = open.session
  if (personal === undefined) return input
  const filters = personal.blind(input.filters, 'over')
  if (needs.decrypt === false && personal.hasSearch(filters)) {
    const problem =
      'cannot be false over a search for an encrypted value, because an erasure changes what matches: leave it out'
    throw invalidArgument('fold.decrypt', problem)
  }
  return filters === input.filters ? input : new MatchInput<E>(open, filters, needs)
}

export function inputOf<E extends EventType>(
  open: StoreContext,
  over: unknown,
  needs: Needs,
  call: 'load' | 'execute',
): EntityInput<E> | MatchInput<E> {
  open.session.refuseIfClosed()
  if (typeof over === 'string') return new EntityInput(open, entityName(over, call), needs)
  if (typeof over === 'object' && over !== null) {
    return matchInputOf(open, followedFilters(over, 'over'), needs)
  }
  throw invalidArgument(
    'over',
    `must be the name of an entity, a query or a list of filters, not ${describe(over)}`,
  )
}
