// The option `encryption.personal`: which facts hold personal data, and what that means for filters. The engine cannot see an
// encrypted field, so a filter on one is either turned into a search of the blind index, or refused.

import { describe, isRecord } from '../../base/describe.js'
import { invalidArgument, keyError, limitExceeded } from '../../base/errors.js'
import { ENTRY_PREFIX } from '../../base/index-tags.js'
import { readFields } from '../../base/validate/options.js'
import type { ExactNumber, JsonMatch, RecordedEvent, Scalar } from '../../types/index.js'
import { ENVELOPE_MEMBER } from '../codec/envelope.js'
import { isLongNumber } from '../codec/exact-numbers.js'
import { memberPath } from '../codec/json.js'
import { type CheckedFilter, checkStrings } from './filter.js'
import { checkMemberPath } from './member-path.js'
import { admits } from './patterns.js'

export interface DeclaredFact {
  /** `['entity']`, or a path into the payload or the metadata. */
  readonly subject: readonly string[]
  readonly except: readonly string[]
  readonly searchable: readonly string[]
}

export type Declarations = ReadonlyMap<string, DeclaredFact>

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

/** Leaves room in a tag for the prefix and the hash. */
const SEARCHABLE_MAX_BYTES = 200
/** The maximum number of filters into which value lists on several searchable fields may expand. */
const MAX_COMBINATIONS = 256
const SUBJECT_PATHS = {
  field: 'entity',
  examples: "'payload.customer' or 'metadata.user'",
  aboutArrays: 'must lead to a single subject, so it cannot have brackets or stars',
}

export function checkDeclarations(value: unknown, argument: string): Declarations {
  if (!isRecord(value)) {
    const example = "{ registered: { subject: 'entity' } }"
    throw invalidArgument(argument, `must be an object like ${example}, not ${describe(value)}`)
  }
  return new Map(
    Object.entries(value).map(([fact, declared]) => {
      const own = memberPath(argument, [fact])
      if (fact.endsWith('*')) throw invalidArgument(own, 'is a pattern: declare each fact by name')
      return [fact, checkDeclaredFact(declared, own)]
    }),
  )
}

function checkDeclaredFact(value: unknown, argument: string): DeclaredFact {
  const given = readFields(value, argument, ['subject', 'except', 'searchable'])
  if (given.subject === undefined) {
    const advice =
      "set it to the field that identifies the person, such as 'entity' or 'payload.customer'"
    throw invalidArgument(`${argument}.subject`, `is missing: ${advice}`)
  }
  const subject = checkMemberPath(given.subject, `${argument}.subject`, SUBJECT_PATHS)
  const except = declaredFields(given.except, `${argument}.except`)
  const searchable = declaredFields(given.searchable, `${argument}.searchable`)
  for (const field of searchable) {
    const refusal = (problem: string) =>
      invalidArgument(`${argument}.searchable`, `has '${field}', ${problem}`)
    if (except.includes(field))
      throw refusal('which is also in except. Filters find a clear field anyway: choose one list')
    if (subject[0] === 'payload' && subject[1] === field)
      throw refusal('which is also the subject. A subject is stored in the clear: use an opaque id')
    const bytes = Buffer.byteLength(field)
    if (bytes > SEARCHABLE_MAX_BYTES)
      throw limitExceeded(`${argument}.searchable`, 'bytes', SEARCHABLE_MAX_BYTES, bytes)
  }
  return { subject, except, searchable }
}

function declaredFields(value: unknown, argument: string): readonly string[] {
  const fields = value === undefined ? [] : checkFieldNames(value, argument)
  const path = fields.find((field) => field.includes('.'))
  if (path === undefined) return [...new Set(fields)]
  throw invalidArgument(argument, `has the path '${path}', but takes only top-level fields`)
}

export function checkFieldNames(value: unknown, argument: string): readonly string[] {
  if (!Array.isArray(value)) {
    throw invalidArgument(argument, `must be an array of field names, not ${describe(value)}`)
  }
  const names = checkStrings(value, argument)
  if (names.includes(ENVELOPE_MEMBER)) {
    throw invalidArgument(argument, `cannot have '${ENVELOPE_MEMBER}', which holds the envelope`)
  }
  return names
}

export class PersonalData {
  readonly facts: Declarations
  /** Undefined in a server, which has no keys. */
  readonly #index: BlindIndex | undefined

  constructor(facts: Declarations, index?: BlindIndex) {
    this.facts = facts
    this.#index = index
  }

  get index(): BlindIndex {
    if (this.#index !== undefined) return this.#index
    const message =
      'A search for an encrypted value needs the vault and its keys, which a server does not have: search in a program that opens or connects with the option encryption.'
    throw keyError('missing', message)
  }

  /** Replaces the values of searchable fields by their blind index entries. Returns the same array if there are none. */
  blind(filters: readonly CheckedFilter[], argument: string): readonly CheckedFilter[] {
    const blinded = filters.flatMap((filter) => this.#blind(filter, argument))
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

  /** Rejects searches in filters that the writer evaluates by itself, because it cannot know about erasures. */
  refuseSearch(filters: readonly CheckedFilter[], argument: string, owner: string): void {
    if (!this.hasSearch(this.blind(filters, argument))) return
    const problem = `searches for an encrypted value, which ${owner} cannot do: match the entity, the fact or a clear field`
    throw invalidArgument(argument, problem)
  }

  #isSearchableIn(facts: CheckedFilter['fact'], field: string): boolean {
    const isSearchable = (fact: unknown) =>
      this.facts.get(fact as string)?.searchable.includes(field)
    return facts?.every(isSearchable) === true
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
      const encrypting = declared.filter(([, { except }]) => !except.includes(field))
      const path = memberPath(`${argument}.payload`, [field])
      if (encrypting.length === 0) clear.push([field, wanted])
      else if (this.#isSearchableIn(filter.fact, field))
        searches.push(valuesOf(wanted, path).map((value) => this.index.entryOf(field, value)))
      else throw invalidArgument(path, whyUnsearchable(filter, field, encrypting))
    }
    if (searches.length === 0) return [filter]
    const rest = { ...others, ...(clear.length > 0 && { payload: Object.fromEntries(clear) }) }
    return searches.reduce((all, entries) => withOneOf(all, entries, argument), [rest])
  }
}

function admitsFact(filter: CheckedFilter, fact: string): boolean {
  const facts = filter.fact
  if (facts?.every((one) => typeof one === 'string')) return facts.includes(fact)
  return admits(filter, 'fact', fact)
}

function whyUnsearchable(
  filter: CheckedFilter,
  field: string,
  encrypting: readonly (readonly [string, DeclaredFact])[],
): string {
  const searchable = encrypting.filter(([, declared]) => declared.searchable.includes(field))
  if (searchable.length > 0) {
    const facts = searchable.map(([fact]) => `'${fact}'`).join(', ')
    return `can be searched only in a filter that names the facts in which it is searchable, and no others: set fact: [${facts}], and use a second filter for other facts`
  }
  const [fact] = encrypting[0] ?? []
  const isNamed = filter.fact?.includes(fact as string) === true
  const advice = isNamed ? 'declare it as searchable' : 'name the facts that you mean in the filter'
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
