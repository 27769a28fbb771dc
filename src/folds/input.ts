// A state's input is the events that it is computed from: those of one entity, or all that match a query. This file
// hides the difference from `load()` and `execute()`. An offset marks progress through an input: a version for an
// entity, and a position for a query. Each input also provides the append condition that fails if it has advanced past
// an offset.

import type { StoreContext } from '../core/context.js'
import { describe } from '../core/errors/describe.js'
import {
  hasCode,
  historyHidden,
  invalidArgument,
  queryHistoryHidden,
  type TetralogError,
} from '../core/errors/errors.js'
import { stringifyJson } from '../core/loop/platform.js'
import type { Confirmation } from '../core/payload-hook.js'
import type { CheckedFilter } from '../core/read/checked-filter.js'
import { Cursor } from '../core/read/cursor.js'
import { eventRequest } from '../core/read/event-request.js'
import { admits } from '../core/read/patterns.js'
import { querySpec, streamSpec } from '../core/read/spec.js'
import type { Window } from '../core/read/window.js'
import { writtenFilters } from '../core/read/written-filters.js'
import { followedFilters } from '../core/subscribe/options.js'
import { entityName } from '../core/validate/entity-name.js'
import { dataKeys, personalData } from '../personal/hook.js'
import type { SkippedEvents } from '../personal/read/skipped-events.js'
import { fieldChecks } from '../schemas/payloads/payload-schemas.js'
import type { RequiredFields } from '../schemas/payloads/required-fields.js'
import type {
  AppendCondition,
  AppendOptions,
  EventType,
  Fold,
  Glob,
  Receipt,
  RecordedEvent,
} from '../types/index.js'
import { REFUSE_LOST_STATE } from './calls.js'
import type { StateKeys } from './encrypted-states.js'
import { expiredMatches } from './expired-matches.js'
import { programNeeds } from './needs.js'
import { lossAmong, newestExpired, newestNeeded } from './snapshots/expired.js'
import { keyOfEntity, keyOfFilters, type StateKey } from './snapshots/saved-states.js'

/** The options of a fold that determine how its events are read. */
type InputOptions = { readonly [K in 'facts' | 'decrypt']?: Fold<unknown>[K] | undefined }

/** The last position that a read includes, and the signal that aborts it. */
export type Bounds = Pick<Window, 'signal'> & {
  readonly asOf?: number
  /** Set if the key cache already reflects every erasure that the log records up to `asOf`. */
  readonly knowsErasures?: boolean
}

const ONE_EVENT = { limit: 1, decrypt: false }

/** A state, and the offset of its input up to which it is complete. */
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
  /**
   * Set when only some facts of an entity are read, which is done by position. `from` is the first position to read,
   * and `end` is the entity's newest event.
   */
  readonly from?: number
  readonly end?: ReadOffset
}

export interface FoldInput<E extends EventType> {
  /** Identifies the input, for example to lock it. */
  readonly key: string
  /** Undefined for a query. */
  readonly entity: string | undefined
  /** A query's filters, before they are narrowed to the fold's facts. */
  readonly given?: readonly CheckedFilter[]
  /** The facts that the fold lists, or undefined if it takes all. */
  readonly facts: readonly string[] | undefined
  /** A query's filters, narrowed to the fold's facts. Undefined for an entity. */
  readonly filters?: readonly CheckedFilter[]
  /** Selects the events of a command's own append that belong to the input. Undefined if all of them do. */
  readonly ownFilters: readonly CheckedFilter[] | undefined
  /** Whether its events may have decrypted payloads. */
  readonly hasPlaintext: boolean
  readonly isProjection?: boolean
  /** Set for a projection, which skips undecryptable events. A load rejects, because commands depend on it. */
  readonly skipped?: SkippedEvents | undefined
  /** Set if the store has schemas. */
  readonly requiredFields?: RequiredFields | undefined
  /** Creates a cursor over a range. It rejects if a newer declaration makes the filters miss events there. */
  read(range: InputRange, bounds: Bounds): Cursor<RecordedEvent<E>>
  /** Creates a cursor over a command's own events. Their append has already checked the filters. */
  readOwn(spec: () => Uint8Array): Cursor<RecordedEvent<E>>
  rangeAfter(offset: number, bounds: Bounds): InputRange | Promise<InputRange>
  /** Encodes the read of a range for the engine. */
  specOf(range: InputRange, bounds: Bounds): Uint8Array
  /**
   * Returns the offset reached by reading a range. `head` is the log's head at the time, and `last` the last event
   * read.
   */
  endOf(range: InputRange, head: number, last: RecordedEvent<E> | undefined): ReadOffset
  /** Returns the offset after a command's own append. */
  offsetAfter(receipt: Receipt): number
  /** Whether an offset lies at or before the position `asOf`. */
  isWithin(offset: number, asOf: number): boolean | Promise<boolean>
  /**
   * Records that retention rules must keep the input's events. Returns a promise while the record is being written,
   * which is only at a fold's first use.
   */
  noteNeed(fold: string | undefined, isCommand: boolean): Promise<unknown> | undefined
  /** Returns an error if the state needs events after an offset that have expired, or were lost to damage. */
  hiddenAfter(
    offset: number,
    bounds: Bounds,
    fold: string | undefined,
  ): Promise<TetralogError | undefined>
  /** Returns the key under which a fold's snapshot of this input is saved. */
  stateKey(fold: string): StateKey
  /** Returns the append options that make an append fail if the input has events after an offset. */
  condition(offset: number): Pick<AppendOptions, 'expect' | 'unless'>
  /** Whether an append failed because of that condition. */
  isConflict(error: TetralogError): boolean
}

/** Returns the events whose facts the fold lists, or all events if it lists none. */
export function neededOf<T extends { readonly fact: string }>(
  { facts }: Pick<FoldInput<EventType>, 'facts'>,
  events: readonly T[],
): readonly T[] {
  return facts ? events.filter(({ fact }) => facts.includes(fact)) : events
}

abstract class Input<E extends EventType> {
  readonly facts: readonly string[] | undefined
  readonly hasPlaintext: boolean
  declare readonly filters?: readonly CheckedFilter[]
  protected readonly context: StoreContext
  /** The key of its snapshot. An input serves only one fold. */
  protected savedAs: StateKey | undefined
  /** The fold's `decrypt` option. */
  readonly #decrypt: boolean | undefined

  constructor(context: StoreContext, { facts, decrypt }: InputOptions) {
    this.facts = facts
    this.hasPlaintext = dataKeys(context.session) !== undefined && decrypt !== false
    this.context = context
    this.#decrypt = decrypt
  }

  get requiredFields(): RequiredFields | undefined {
    return fieldChecks(this.context)
  }

  abstract specOf(range: InputRange, bounds: Bounds): Uint8Array

  read(range: InputRange, bounds: Bounds): Cursor<RecordedEvent<E>> {
    const { session } = this.context
    const { asOf, signal } = bounds
    const confirm =
      this.filters &&
      session.hook?.confirmationOf(session.withOtherNames(this.filters), 'over', {
        after: range.after,
        asOf,
        signal,
      })
    return this.#cursor(() => this.specOf(range, bounds), signal, confirm)
  }

  readOwn(spec: () => Uint8Array): Cursor<RecordedEvent<E>> {
    return this.#cursor(spec)
  }

  #cursor(
    spec: () => Uint8Array,
    signal?: AbortSignal,
    confirm?: Confirmation,
  ): Cursor<RecordedEvent<E>> {
    const window = { signal, decrypt: this.#decrypt }
    const { session } = this.context
    const select = this.filters && session.hook?.filters?.selectionFor(this.filters)
    return new Cursor(eventRequest<E>(session, window, spec, select, confirm))
  }
}

/** The events of an entity. Its offsets are versions. */
export class EntityInput<E extends EventType> extends Input<E> implements FoldInput<E> {
  readonly entity: string

  constructor(context: StoreContext, entity: string, inputOptions: InputOptions) {
    super(context, inputOptions)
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
    // The event with that version may have expired.
    return (await newestExpired(this.context.session, this.entity, version - 1, asOf)) >= 0
  }

  noteNeed(fold: string | undefined): Promise<unknown> | undefined {
    return programNeeds(this.context).ofStream(fold, this.entity, this.facts)
  }

  async hiddenAfter(version: number, { asOf }: Bounds): Promise<TetralogError | undefined> {
    const expired = await newestNeeded(this.context, this.entity, this, version, asOf)
    if (expired < 0) return undefined
    const loss = await lossAmong(
      this.context.session,
      [this.#filter()],
      asOf === undefined ? {} : { asOf },
    )
    return loss?.code === 'ERR_HISTORY_HIDDEN' && loss.version === expired
      ? loss
      : historyHidden(this.entity, expired)
  }

  stateKey(fold: string): StateKey {
    this.savedAs ??= keyOfEntity(this.entity, fold)
    return this.savedAs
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

  /** Reads the first event of any fact in a window, without decrypting it. The result has at most one element. */
  #first(window: Window): Promise<RecordedEvent[] | undefined> {
    const spec = () => streamSpec(this.entity, window, 1)
    return new Cursor(eventRequest(this.context.session, ONE_EVENT, spec)).pull()
  }

  /** The range ends at the newest event of any fact, because an expected version counts all of them. */
  async #rangeOfFacts(after: number, asOf: number | undefined): Promise<InputRange> {
    const [newest] = (await this.#first({ asOf, backwards: true })) ?? []
    const { version = -1, position = -1 } = newest ?? {}
    if (version > after) {
      const [next] = after < 0 ? [] : ((await this.#first({ after, asOf: position })) ?? [newest])
      return { after, from: next?.position ?? 0, end: { offset: version, position } }
    }
    const { session } = this.context
    // A snapshot stays valid when events of other facts are deleted, so the event with its version may be gone.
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
  /** Starts with a NUL, so that it cannot collide with an entity's name. */
  readonly key: string
  readonly given: readonly CheckedFilter[]
  override readonly filters: readonly CheckedFilter[]
  isProjection = false
  skipped: SkippedEvents | undefined

  /** A server passes the `key` that its client computed. */
  constructor(
    context: StoreContext,
    given: readonly CheckedFilter[],
    inputOptions: InputOptions,
    key = `\0${stringifyJson(given)}`,
  ) {
    super(context, inputOptions)
    const { facts } = inputOptions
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
    return this.context.session.specOf(this.filters, { after, asOf })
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

  /** A load by a fold without a name may be a single report, which must not keep events for ever. */
  noteNeed(fold: string | undefined, isCommand: boolean): Promise<unknown> | undefined {
    const { writer } = this.context
    if (fold === undefined)
      return isCommand
        ? programNeeds(this.context).ofFilters('query', fold, this.filters)
        : undefined
    const key = this.stateKey(fold)
    if (
      programNeeds(this.context).projected.size > 0 &&
      programNeeds(this.context).projected.has(key)
    )
      return undefined
    return programNeeds(this.context).ofFilters('query', fold, this.filters, async () => {
      const found = await writer.call(REFUSE_LOST_STATE, { key, hasState: true })
      if (found !== undefined) programNeeds(this.context).projected.add(key)
      return found !== undefined
    })
  }

  async hiddenAfter(
    position: number,
    { asOf }: Bounds,
    fold: string | undefined,
  ): Promise<TetralogError | undefined> {
    const { session } = this.context
    if (!session.native.hasExpired) return undefined
    const range = { after: position, ...(asOf !== undefined && { asOf }) }
    const loss = await lossAmong(session, this.filters, range)
    if (loss !== undefined) return loss
    const matches = await expiredMatches(this.context, this.filters, range)
    if (matches === undefined) return undefined
    try {
      // A projection's record says exactly what has expired, even after a purge.
      const isRecorded =
        fold !== undefined && asOf === undefined && (await this.findProjection(fold, position >= 0))
      return isRecorded && matches === 'possible'
        ? undefined
        : queryHistoryHidden(matches === 'certain')
    } catch (error) {
      if (hasCode(error, 'ERR_HISTORY_HIDDEN')) return error as TetralogError
      throw error
    }
  }

  stateKey(fold: string): StateKey {
    this.savedAs ??= keyOfFilters(this.key.slice(1), fold)
    return this.savedAs
  }

  /**
   * Returns whether the fold has a projection with these filters, and adopts its key if they are in another order.
   * Rejects if the projection's state cannot be complete.
   */
  async findProjection(fold: string, hasState: boolean): Promise<boolean> {
    const key = this.stateKey(fold)
    const found = await this.context.writer.call(REFUSE_LOST_STATE, { key, hasState })
    if (found === undefined || found === key) return found !== undefined
    this.savedAs = found
    return this.findProjection(fold, hasState)
  }

  condition(position: number): { readonly unless: AppendCondition } {
    return { unless: { match: writtenFilters(this.filters), after: position } }
  }

  isConflict(error: TetralogError): boolean {
    return error.code === 'ERR_CONDITION_FAILED'
  }
}

/**
 * Estimates the work of combining each filter with each of a fold's facts, so that a server can limit it beforehand.
 */
export function combinationsOf(
  filters: readonly Pick<CheckedFilter, 'fact'>[],
  facts: readonly unknown[],
): number {
  const patterns = filters.reduce((sum, { fact }) => sum + 1 + (fact?.length ?? 0), 1)
  return patterns * Math.max(facts.length, 1)
}

/** Narrows a filter to the listed facts. */
function withFacts(filter: CheckedFilter, facts: readonly string[]): CheckedFilter {
  const matching = (one: string | Glob): string[] =>
    facts.filter((fact) =>
      typeof one === 'string' ? fact === one : admits({ fact: [one] }, 'fact', fact),
    )
  const fact = filter.fact?.flatMap(matching) ?? facts
  return Object.freeze({ ...filter, fact: Object.freeze([...fact]) })
}

/**
 * Returns the input for a caller's filters, in which values of searchable fields are replaced by their blind index
 * entries. Before reading the input, the caller must await `whenChecked()` if a filter names a field that is still
 * unchecked.
 */
export function matchInputOf<E extends EventType>(
  context: StoreContext,
  given: readonly CheckedFilter[],
  inputOptions: InputOptions,
): MatchInput<E> {
  const input = new MatchInput<E>(context, given, inputOptions)
  const personal = personalData(context.session)
  const stored = context.session.toKeep(input.filters, 'over')
  const filters = personal?.blind(stored, 'over', 'waits') ?? stored
  if (inputOptions.decrypt === false && personal?.hasSearch(filters)) {
    const problem =
      'cannot be false over a search for an encrypted value, because an erasure changes what matches: leave it out'
    throw invalidArgument('fold.decrypt', problem)
  }
  return filters === input.filters ? input : new MatchInput<E>(context, filters, inputOptions)
}

export function inputOf<E extends EventType>(
  context: StoreContext,
  over: unknown,
  inputOptions: InputOptions,
  call: 'load' | 'execute',
): EntityInput<E> | MatchInput<E> {
  context.session.refuseIfClosed()
  if (typeof over === 'string')
    return new EntityInput(context, entityName(over, call), inputOptions)
  if (typeof over === 'object' && over !== null) {
    return matchInputOf(context, followedFilters(over, 'over'), inputOptions)
  }
  throw invalidArgument(
    'over',
    `must be the name of an entity, a query or a list of filters, not ${describe(over)}`,
  )
}
