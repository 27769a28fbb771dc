// Applies the declarations of personal data to filters. The engine cannot see an encrypted field, so a filter on such a
// field is either turned into a search of the blind index, or refused. The same goes for a *mixed* field, which one
// version of a declaration leaves clear and another version encrypts.

import { isLongNumber } from '../../core/codec/exact-numbers.js'
import { memberPath } from '../../core/codec/json.js'
import { isRecord } from '../../core/errors/describe.js'
import { invalidArgument, keyError } from '../../core/errors/errors.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import { admitsFact } from '../../core/read/patterns.js'
import type { ExactNumber, JsonMatch, RecordedEvent, Scalar } from '../../types/index.js'
import { ENTRY_PREFIX } from '../codec/index-tags.js'
import { DeclarationHistory } from './declaration-history.js'
import { type Declarations, type DeclaredFact, namesOf, searchableNames } from './declarations.js'
import { type FieldForm, type FormOf, fieldForms } from './field-forms.js'
import { type MixedField, mixedRefused, uncheckedRefused } from './mixed-fields.js'
import { type Rename, withOtherNames } from './renamed-fields.js'

/** Finds events by the values of their searchable fields. Its entries are tags. */
export interface BlindIndex {
  /** Loads the index key from the vault. A store with searchable fields does this while it opens. */
  loadKey(): Promise<void>
  /** Returns the keyed hash of a list. */
  hash(parts: readonly Scalar[]): string
  /** Returns the tag of events in which a field has this value. */
  entryOf(field: string, value: Scalar): string
  /** Returns the tag that marks an event as indexed for a field, even if it has no entries for it. */
  markerOf(field: string): string
  /**
   * Filters the matches of a search up to `head`, and drops those that matched only by a value of an erased subject.
   * Rejects if events that were never indexed could have matched too.
   */
  select<E extends RecordedEvent>(
    filters: readonly CheckedFilter[],
    events: readonly E[],
    head: number,
  ): Promise<E[]>
  /**
   * Whether any event after a position has the entries that the filters search for. Events of erased subjects count
   * too. Rejects for the same reason as `select()`.
   */
  hasEntries(filters: readonly CheckedFilter[], after: number): Promise<boolean>
  /** Returns the `after` for a condition, moved past the matches that `select` would drop. */
  skipErased(filters: readonly CheckedFilter[], after: number): Promise<number>
}

/** The maximum number of filters into which value lists on several searchable fields may expand. */
const MAX_COMBINATIONS = 256

/**
 * Lets a caller of `blind()` accept filters on fields that stored events may have encrypted. With an array, the mixed
 * and unchecked fields are added to it, and the caller must check the events itself. With 'waits', only unchecked
 * fields are accepted, and the caller must wait until they are checked.
 */
export type OnMixed = MixedField[] | 'waits'

export class PersonalData {
  /** The process's own declarations, tightened by any newer ones, and the stored declarations of other facts. */
  readonly facts: Declarations
  readonly own: Declarations
  readonly history: DeclarationHistory
  /** Undefined in a process without keys. */
  readonly #index: BlindIndex | undefined
  readonly #renames: Rename[] = []
  readonly #forms: ReadonlyMap<string, FormOf>
  readonly #isAllChecked: boolean

  /** `atStart` is the history from when the process opened the store. */
  constructor(
    own: Declarations,
    history = new DeclarationHistory(),
    index?: BlindIndex,
    atStart = history,
  ) {
    const named = [...own].map(
      ([fact, one]) => [fact, followed(fact, one, history, atStart)] as const,
    )
    this.facts = new Map([...history.inForce, ...named])
    this.own = own
    this.history = history
    this.#index = index
    this.#forms = fieldForms(history, this.facts, own)
    this.#isAllChecked = history.unchecked.length === 0
    for (const fact of this.#forms.keys()) {
      const declared = this.facts.get(fact)
      if (declared === undefined && history.versionsOf(fact).length === 0) continue
      const newest = declared
        ? history.tightened(fact, own.get(fact) ?? declared)
        : history.newestOf(fact)
      const groups = newest.except.map((one) => namesOf(newest, one))
      if (declared !== undefined)
        for (const one of [...declared.except, ...declared.searchable])
          groups.push(namesOf(declared, one))
      for (const names of new Map(groups.map((names) => [names.join('\0'), names])).values())
        if (names.length > 1) this.#renames.push({ fact, names })
    }
  }

  get index(): BlindIndex {
    if (this.#index !== undefined) return this.#index
    const message =
      'A search for an encrypted value needs the vault and its keys: search in a program that opens or connects with the option encryption. Servers and the command line have no keys.'
    throw keyError('missing', message)
  }

  /**
   * Adds filters for the other names of renamed fields, and replaces the values of searchable fields by their blind
   * index entries. Returns the same array if that changes nothing.
   *
   * A filter on a mixed or unchecked field is refused, unless `mixed` says otherwise.
   */
  blind(
    filters: readonly CheckedFilter[],
    argument: string,
    mixed?: OnMixed,
  ): readonly CheckedFilter[] {
    const blinded = this.withOtherNames(filters, argument).flatMap((filter) =>
      this.#blind(filter, argument, mixed),
    )
    return blinded.every((filter, nth) => filter === filters[nth]) ? filters : blinded
  }

  /** Whether `withOtherNames()` covers all these names of one field. */
  hasNames(fact: string, names: readonly string[]): boolean {
    return this.#renames.some(
      (one) => one.fact === fact && names.every((name) => one.names.includes(name)),
    )
  }

  withOtherNames(filters: readonly CheckedFilter[], argument: string): readonly CheckedFilter[] {
    return withOtherNames(filters, this.#renames, argument)
  }

  /** Returns the fields that a filter from `blind()` searches. */
  searchedFields({ fact, tags }: CheckedFilter): string[] {
    if (fact === undefined || tags === undefined || this.#index === undefined) return []
    const entries = [...(tags.all ?? []), ...(tags.any?.slice(0, 1) ?? [])]
    return entries
      .filter((tag) => tag.startsWith(ENTRY_PREFIX))
      .map((tag) => tag.slice(ENTRY_PREFIX.length, tag.lastIndexOf(':')))
      .filter((field) => this.#isSearchableIn(fact, field))
  }

  hasSearch(filters: readonly CheckedFilter[]): boolean {
    return filters.some((filter) => this.searchedFields(filter).length > 0)
  }

  /**
   * Like `blind()`, for filters that the writer evaluates by itself. The writer does not know which subjects are
   * erased, so searches are rejected. `owner` names the user of the filters in the error, as in "a consumer".
   */
  forWriter(
    given: readonly CheckedFilter[],
    argument: string,
    owner: string,
    mixed?: 'waits',
  ): readonly CheckedFilter[] {
    const filters = this.blind(given, argument, mixed)
    if (!this.hasSearch(filters)) return filters.length === given.length ? given : filters
    const problem = `searches for an encrypted value, which ${owner} cannot do: match the entity, the fact or a clear field`
    throw invalidArgument(argument, problem)
  }

  /** Whether the filters test an unchecked field: a clear field that older events may turn out to have encrypted. */
  hasUnchecked(filters: readonly CheckedFilter[]): boolean {
    if (this.#isAllChecked) return false
    return filters.some((filter) =>
      Object.keys(filter.payload ?? {}).some(
        (field) => this.#factsByForm(filter, field, true).unchecked.length > 0,
      ),
    )
  }

  #isSearchableIn(facts: CheckedFilter['fact'], field: string): boolean {
    const isSearchable = (fact: unknown) => {
      const declared = this.facts.get(fact as string)
      return declared !== undefined && searchableNames(declared).includes(field)
    }
    return facts?.every(isSearchable) === true
  }

  /** Groups the facts that a filter admits, and that may have envelopes, by the form of a field. */
  #factsByForm(filter: CheckedFilter, field: string, trustsNewest: boolean) {
    const facts: Record<FieldForm, string[]> = {
      clear: [],
      unchecked: [],
      searchable: [],
      mixed: [],
      encrypted: [],
    }
    for (const [fact, formOf] of this.#forms)
      if (admitsFact(filter, fact)) facts[formOf(field, trustsNewest)].push(fact)
    return facts
  }

  /**
   * Checks filters that were saved or started under an earlier declaration. Returns a field on which they would miss
   * events, because the field is encrypted.
   */
  encryptedFieldOf(filters: readonly CheckedFilter[]): string | undefined {
    for (const filter of filters) {
      for (const field of Object.keys(filter.payload ?? {})) {
        const { mixed, searchable, encrypted } = this.#factsByForm(filter, field, true)
        if (mixed.length + searchable.length + encrypted.length > 0) return field
      }
    }
    return undefined
  }

  #blind(filter: CheckedFilter, argument: string, mixed?: OnMixed): CheckedFilter[] {
    if (filter.payload === undefined) return [filter]
    // Narrowing to a fold's `facts` can leave no facts. The filter is still saved and sent, so its values, which may be
    // personal data, must be dropped.
    if (filter.fact?.length === 0) return [{ fact: [] }]
    const { payload, ...others } = filter
    const clear: [string, JsonMatch[string]][] = []
    const searches: string[][] = []
    for (const [field, wanted] of Object.entries(payload)) {
      const path = memberPath(`${argument}.payload`, [field])
      const facts = this.#factsByForm(filter, field, this.#index === undefined)
      if (facts.searchable.length > 0 && this.#isSearchableIn(filter.fact, field)) {
        searches.push(valuesOf(wanted, path).map((value) => this.index.entryOf(field, value)))
        continue
      }
      // A query that names no facts works for as long as it meets none that another program has declared.
      const canCheck = (fact: string) =>
        Array.isArray(mixed) && filter.fact === undefined && !this.own.has(fact)
      if (facts.searchable.length > 0 || !facts.encrypted.every(canCheck))
        throw invalidArgument(path, whyUnsearchable(filter, facts))
      const useIn = (fact: string) => ({
        field,
        path,
        events: { ...others, fact: [fact] as const },
      })
      for (const fact of [...facts.mixed, ...facts.encrypted]) {
        if (!Array.isArray(mixed)) throw mixedRefused(useIn(fact))
        mixed.push(useIn(fact))
      }
      for (const fact of facts.unchecked) {
        if (Array.isArray(mixed)) mixed.push(useIn(fact))
        else if (mixed !== 'waits') throw uncheckedRefused(useIn(fact))
      }
      clear.push([field, wanted])
    }
    if (searches.length === 0) return [filter]
    const rest = { ...others, ...(clear.length > 0 && { payload: Object.fromEntries(clear) }) }
    return searches.reduce((all, entries) => withOneOf(all, entries, argument), [rest])
  }
}

/**
 * Returns the declaration that a process follows: its own, tightened by the newer ones. There is one exception. A field
 * that a newer release removes from `except` while the process runs stays clear until any event has it encrypted. That
 * release may have dropped the field, and the deployment must not stop the filters of the release that it replaces.
 */
function followed(
  fact: string,
  own: DeclaredFact,
  history: DeclarationHistory,
  atStart: DeclarationHistory,
): DeclaredFact {
  const strictest = history.tightened(fact, own)
  const { except } = atStart.tightened(fact, own)
  const kept = history.trackedFieldsOf(fact).filter((field) => except.includes(field))
  return { ...strictest, except: [...new Set([...strictest.except, ...kept])] }
}

function whyUnsearchable(
  filter: CheckedFilter,
  { searchable, encrypted }: Record<FieldForm, readonly string[]>,
): string {
  if (searchable.length > 0) {
    const facts = searchable.map((fact) => `'${fact}'`).join(', ')
    return `can be searched only in a filter that names the facts in which it is searchable, and no others: set fact: [${facts}], and use a second filter for other facts`
  }
  const [fact] = encrypted
  const isNamed = filter.fact?.includes(fact as string) === true
  const advice = isNamed
    ? 'declare it as searchable, or in formerly if it is the former name of a field'
    : 'name the facts that you mean in the filter'
  return `would never match '${fact}' events, in which it is encrypted: ${advice}`
}

/** Returns the values that a filter searches for. The errors quote no value, because the values are personal data. */
function valuesOf(wanted: JsonMatch[string], argument: string): Scalar[] {
  if (isRecord(wanted))
    throw invalidArgument(argument, 'is searchable by its whole value, so it takes no object')
  const values = (Array.isArray(wanted) ? wanted : [wanted]) as (Scalar | ExactNumber)[]
  return values.map((value) => {
    const digits = isRecord(value) ? (value as ExactNumber).rawJSON : undefined
    if (typeof value !== 'number' && digits === undefined) return value as Scalar
    if (isLongNumber(digits ?? String(value))) throw invalidArgument(argument, TOO_MANY_DIGITS)
    return Number(digits ?? value)
  })
}

export const TOO_MANY_DIGITS =
  'is searchable, and has a number with more digits than JavaScript can hold: use a string'

/**
 * Narrows filters to events that have one of these tags. A filter has only one `any` list, so if that list is taken,
 * the filter is replaced by one copy for each tag.
 */
function withOneOf(
  filters: readonly CheckedFilter[],
  entries: readonly string[],
  argument: string,
): CheckedFilter[] {
  const next = filters.flatMap(({ tags, ...rest }): CheckedFilter[] => {
    // An empty list matches nothing, also together with other tags.
    if (entries.length === 0 || tags?.all?.length === 0) return [{ fact: [] }]
    if (entries.length > 1 && tags?.any === undefined)
      return [{ ...rest, tags: { ...tags, any: entries } }]
    return entries.map((entry) => ({
      ...rest,
      tags: { ...tags, all: [...(tags?.all ?? []), entry] },
    }))
  })
  if (next.length <= MAX_COMBINATIONS) return next
  const problem = `combines searchable values in more than ${MAX_COMBINATIONS} ways: search for fewer at once`
  throw invalidArgument(argument, problem)
}
