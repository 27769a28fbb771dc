// What the declarations of personal data mean for filters. The engine cannot see an encrypted field, so a filter on one is
// either turned into a search of the blind index, or refused.

import { isRecord } from '../../base/describe.js'
import { invalidArgument, keyError } from '../../base/errors.js'
import { ENTRY_PREFIX } from '../../base/index-tags.js'
import { warn } from '../../base/warnings.js'
import type { ExactNumber, JsonMatch, RecordedEvent, Scalar } from '../../types/index.js'
import { isLongNumber } from '../codec/exact-numbers.js'
import { memberPath } from '../codec/json.js'
import { DeclarationHistory } from './declaration-history.js'
import {
  clearNames,
  type Declarations,
  type DeclaredFact,
  namesOf,
  searchableNames,
} from './declarations.js'
import type { CheckedFilter } from './filter.js'
import { admitsFact } from './patterns.js'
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
  /** Whether any event has the entries that filters search for, even one of an erased subject. Rejects as `select` does. */
  hasEntries(filters: readonly CheckedFilter[], after: number): Promise<boolean>
  /** Returns the `after` for a condition, moved past the matches that `select` would drop. */
  skipErased(filters: readonly CheckedFilter[], after: number): Promise<number>
}

/** The maximum number of filters into which value lists on several searchable fields may expand. */
const MAX_COMBINATIONS = 256

export class PersonalData {
  /** The process's own declarations, and the stored ones of other facts. */
  readonly facts: Declarations
  readonly own: Declarations
  readonly history: DeclarationHistory
  /** Undefined in a process without keys. */
  readonly #index: BlindIndex | undefined
  readonly #renames: Rename[] = []
  /** For each fact, the fields that filters may name, and those of them that no newer version protects. */
  readonly #clear = new Map<string, { ever: ReadonlySet<string>; always: readonly string[] }>()
  /** The facts that were encrypted in another way before. */
  readonly #changed: readonly string[]
  readonly #warnedOf = new Set<string>()

  constructor(own: Declarations, history = new DeclarationHistory(), index?: BlindIndex) {
    const named = [...own].map(([fact, one]) => [fact, history.withKnownNames(fact, one)] as const)
    this.facts = new Map([...history.inForce, ...named])
    this.own = own
    this.history = history
    this.#index = index
    for (const [fact, declared] of this.facts) {
      const newest = history.tightened(fact, own.get(fact) ?? declared)
      // A process that still uses a former name must find the events of the newer ones too.
      const clear = new Set([...clearNames(declared), ...clearNames(newest)])
      const groups = [
        ...newest.except.map((one) => namesOf(newest, one)),
        ...[...declared.except, ...declared.searchable].map((one) => namesOf(declared, one)),
      ]
      this.#clear.set(fact, { ever: clear, always: clearNames(newest) })
      for (const names of new Map(groups.map((names) => [names.join('\0'), names])).values())
        if (names.length > 1) this.#renames.push({ fact, names })
    }
    this.#changed = history.facts.filter(
      (fact) => !this.facts.has(fact) || history.versionsOf(fact).length > 1,
    )
  }

  get index(): BlindIndex {
    if (this.#index !== undefined) return this.#index
    const message =
      'A search for an encrypted value needs the vault and its keys: search in a program that opens or connects with the option encryption. Servers and the command line have no keys.'
    throw keyError('missing', message)
  }

  /**
   * Adds filters for the other names of renamed fields, and replaces the values of searchable fields by their blind index
   * entries. Returns the same array if that changes nothing.
   */
  blind(filters: readonly CheckedFilter[], argument: string): readonly CheckedFilter[] {
    const blinded = withOtherNames(filters, this.#renames, argument).flatMap((filter) =>
      this.#blind(filter, argument),
    )
    return blinded.every((filter, nth) => filter === filters[nth]) ? filters : blinded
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

  /** Like `blind()`, for filters that the writer evaluates by itself. It cannot know about erasures, so searches are rejected. */
  forWriter(
    given: readonly CheckedFilter[],
    argument: string,
    owner: string,
  ): readonly CheckedFilter[] {
    const filters = this.blind(given, argument)
    if (!this.hasSearch(filters)) return filters.length === given.length ? given : filters
    const problem = `searches for an encrypted value, which ${owner} cannot do: match the entity, the fact or a clear field`
    throw invalidArgument(argument, problem)
  }

  #isSearchableIn(facts: CheckedFilter['fact'], field: string): boolean {
    const isSearchable = (fact: unknown) => {
      const declared = this.facts.get(fact as string)
      return declared !== undefined && searchableNames(declared).includes(field)
    }
    return facts?.every(isSearchable) === true
  }

  /**
   * Whether a filter may be meant for other facts, although this one encrypts the field. Another program's declaration
   * must not break every filter without `fact`.
   */
  #mayMeanOthers(filter: CheckedFilter, fact: string, field: string): boolean {
    return filter.fact === undefined && !this.own.has(fact) && !this.#isSearchableIn([fact], field)
  }

  /** Whether another version encrypts a field that this one leaves clear. A name that is merely new in `except` may be a new field. */
  #isPartlyEncrypted(fact: string, field: string): boolean {
    const [clear, versions] = [this.#clear.get(fact), this.history.versionsOf(fact)]
    if (clear === undefined) return versions.some(({ except }) => !except.includes(field))
    return (
      !clear.always.includes(field) ||
      this.history.wasEncrypted(fact, field) ||
      versions.some(({ searchable }) => searchable.includes(field))
    )
  }

  /** Returns the fields for which these filters, used as they are, would miss events of a personal fact. */
  outdatedFields(filters: readonly CheckedFilter[]): string[] {
    const isNamed = (fact: string, field: string) =>
      filters.some((one) => Object.hasOwn(one.payload ?? {}, field) && admitsFact(one, fact))
    const isEncrypted = (field: string) =>
      [...this.#clear].some(([fact, { always }]) => !always.includes(field) && isNamed(fact, field))
    const isRenamed = (field: string) =>
      this.#renames.some(
        ({ fact, names }) =>
          names.includes(field) &&
          isNamed(fact, field) &&
          !names.every((one) => isNamed(fact, one)),
      )
    const fields = new Set(filters.flatMap(({ payload = {} }) => Object.keys(payload)))
    return [...fields].filter((field) => isEncrypted(field) || isRenamed(field))
  }

  /** Warns once for each fact and advice. */
  warnOfEncrypted(fact: string, what: string, advice: string): void {
    if (this.#warnedOf.has(fact + advice)) return
    this.#warnedOf.add(fact + advice)
    warn(
      'TETRALOG_FIELD_ENCRYPTED',
      `${what} does not reach the '${fact}' events in which that field is encrypted. ${advice}`,
    )
  }

  #blind(filter: CheckedFilter, argument: string): CheckedFilter[] {
    if (filter.payload === undefined) return [filter]
    // Narrowing to a fold's `facts` can leave no facts. The filter is still saved and sent, so its values must be
    // dropped.
    if (filter.fact?.length === 0) return [{ fact: [] }]
    const { payload, ...others } = filter
    const declared = [...this.facts].filter(([fact]) => admitsFact(filter, fact))
    const clear: [string, JsonMatch[string]][] = []
    const searches: string[][] = []
    for (const [field, wanted] of Object.entries(payload)) {
      const encrypting = declared.filter(([fact]) => !this.#clear.get(fact)?.ever.has(field))
      const path = memberPath(`${argument}.payload`, [field])
      if (encrypting.every(([fact]) => this.#mayMeanOthers(filter, fact, field))) {
        const [[unmeant] = []] = encrypting
        if (unmeant !== undefined)
          this.warnOfEncrypted(unmeant, path, 'If you mean other facts, name them in the filter.')
        else
          for (const fact of this.#changed)
            if (admitsFact(filter, fact) && this.#isPartlyEncrypted(fact, field))
              this.warnOfEncrypted(
                fact,
                path,
                'Another version of the declaration encrypts it, so results may be incomplete, and conditions may let duplicates in.',
              )
        clear.push([field, wanted])
      } else if (this.#isSearchableIn(filter.fact, field))
        searches.push(valuesOf(wanted, path).map((value) => this.index.entryOf(field, value)))
      else throw invalidArgument(path, whyUnsearchable(filter, field, encrypting))
    }
    if (searches.length === 0) return [filter]
    const rest = { ...others, ...(clear.length > 0 && { payload: Object.fromEntries(clear) }) }
    return searches.reduce((all, entries) => withOneOf(all, entries, argument), [rest])
  }
}

function whyUnsearchable(
  filter: CheckedFilter,
  field: string,
  encrypting: readonly (readonly [string, DeclaredFact])[],
): string {
  const searchable = encrypting.filter(([, declared]) => searchableNames(declared).includes(field))
  if (searchable.length > 0) {
    const facts = searchable.map(([fact]) => `'${fact}'`).join(', ')
    return `can be searched only in a filter that names the facts in which it is searchable, and no others: set fact: [${facts}], and use a second filter for other facts`
  }
  const [fact] = encrypting[0] ?? []
  const isNamed = filter.fact?.includes(fact as string) === true
  const advice = isNamed
    ? 'declare it as searchable, or in formerly if it is the former name of a field'
    : 'name the facts that you mean in the filter'
  return `would never match '${fact}' events, in which it is encrypted: ${advice}`
}

/** No message quotes a value, because it is personal data. */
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
 * Narrows filters to events that have one of these tags. A filter has only one `any` list, so it may have to be
 * multiplied.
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
