// Finds the names, tags and values in stored filters that only hidden events had.
//
// A saved query for an e-mail address contains that address, whatever its state holds, so a compaction must clean
// filters too. Facts are exempt, because they are the program's vocabulary and not its data.

import { hash } from 'node:crypto'
import { removalNote } from '../../bucket/removal-mark.js'
import { isRecord } from '../../core/errors/describe.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import { LogQuery } from '../../core/read/query.js'
import type { Session } from '../../core/read/session.js'
import { decodeRecord, encodeRecord } from '../../core/state/records.js'
import type { StateLog } from '../../core/state/state-log.js'
import type { JsonMatch, KeptFilter, Pattern } from '../../types/index.js'
import { isOutdated } from './outdated.js'

/** One name, tag or value of a filter, expressed as a filter that matches only on it. */
type Term = CheckedFilter

/** Returns whether a term is to be replaced by a placeholder. */
type Visit = (term: Term) => boolean

/** The placeholder for an erased name, tag or value. */
const ERASED = '$erased'
const ERASED_ID = '00000000-0000-0000-0000-000000000000'

const keyOf = (term: Term): string => hash('sha256', encodeRecord(term), 'base64')

function visitFilter(filter: CheckedFilter, visit: Visit): CheckedFilter {
  const each = <T>(values: readonly T[], termOf: (value: T) => Term, erased: T): T[] =>
    values.map((value) => (value !== erased && visit(termOf(value)) ? erased : value))
  const tagList = (tags: readonly string[]) =>
    each(tags, (tag) => ({ tags: { all: [tag] } }), ERASED)
  const { entity, scope, tags, id, payload, metadata } = filter
  return {
    ...filter,
    ...(entity && { entity: each<Pattern>(entity, (one) => ({ entity: [one] }), ERASED) }),
    ...(scope && { scope: each<Pattern>(scope, (one) => ({ scope: [one] }), ERASED) }),
    ...(id && { id: each(id, (one) => ({ id: [one] }), ERASED_ID) }),
    ...(tags && {
      tags: {
        ...(tags.any && { any: tagList(tags.any) }),
        ...(tags.all && { all: tagList(tags.all) }),
      },
    }),
    ...(payload && { payload: visitMatch(payload, (match) => visit({ payload: match })) }),
    ...(metadata && { metadata: visitMatch(metadata, (match) => visit({ metadata: match })) }),
  }
}

/** A member's name may be data too, so it is erased along with its last value. */
function visitMatch(match: JsonMatch, visit: (term: JsonMatch) => boolean): JsonMatch {
  const members = Object.entries(match).map(([key, wanted]) => {
    const leftOf = (value: unknown, alone: JsonMatch[string]): unknown =>
      value !== ERASED && visit({ [key]: alone }) ? ERASED : value
    // A long number is represented by an object, which counts as a number only inside an array, so each item stays in
    // one.
    const left = Array.isArray(wanted)
      ? wanted.map((one) => leftOf(one, [one]))
      : isRecord(wanted)
        ? visitMatch(wanted as JsonMatch, (inner) => visit({ [key]: inner }))
        : leftOf(wanted, wanted)
    return hasOnlyErased(left) ? [ERASED, ERASED] : [key, left]
  })
  return Object.fromEntries(members)
}

function hasOnlyErased(wanted: unknown): boolean {
  if (typeof wanted !== 'object' || wanted === null) return wanted === ERASED
  const values = Object.values(wanted)
  return values.length > 0 && values.every((value) => value === ERASED)
}

/** Returns the filters with the listed terms replaced by placeholders. */
export function withoutTerms(
  filters: readonly CheckedFilter[],
  terms: readonly Term[],
): readonly CheckedFilter[] {
  const keys = new Set(terms.map(keyOf))
  return filters.map((filter) => visitFilter(filter, (term) => keys.has(keyOf(term))))
}

/**
 * Like `withoutTerms`, but for filters that must keep matching future events. Indexes cannot tell which ids and values
 * deleted events had, so an erased term may be one that no event has had yet. The whole condition on the id, payload or
 * metadata is therefore dropped.
 */
export function widenFilters(
  filters: readonly CheckedFilter[],
  terms: readonly Term[],
): readonly CheckedFilter[] {
  return withoutTerms(filters, terms).map((left, nth) => {
    const isChanged = (part: keyof CheckedFilter): boolean =>
      keyOf({ [part]: left[part] }) !== keyOf({ [part]: filters[nth]?.[part] })
    const { id, payload, metadata, ...names } = left
    return {
      ...names,
      ...(id && !isChanged('id') && { id }),
      ...(payload && !isChanged('payload') && { payload }),
      ...(metadata && !isChanged('metadata') && { metadata }),
    }
  })
}

/**
 * Whether a term is a complete name or value. A pattern such as `order:*` is more likely to be part of the program than
 * data.
 */
function isLiteral({ entity, scope }: Term): boolean {
  const [pattern] = entity ?? scope ?? []
  if (pattern === undefined) return true
  return typeof pattern === 'string' ? !pattern.endsWith('*') : 'exact' in pattern
}

/** What one compaction records for the next, because purged events no longer show which terms they had. */
interface ErasureRecord {
  /** The deletion epoch up to which terms were erased. */
  readonly epoch: number
  /** The hashes of the terms that could not be erased, because their filters were in use. */
  readonly kept: readonly string[]
}

const PROGRESS = 'erasedTerms'

/** Decides, for one compaction, which terms of stored filters must be erased. */
export class FilterTerms {
  readonly keptFilters: KeptFilter[] = []
  readonly #session: Session
  readonly #state: StateLog
  readonly #isVisible = new Map<string, Promise<boolean>>()
  readonly #kept = new Set<string>()
  #before: ErasureRecord | undefined

  constructor(session: Session, state: StateLog) {
    this.#session = session
    this.#state = state
  }

  /** Returns the terms of the filters that no visible event has. */
  async unseen(filters: readonly CheckedFilter[]): Promise<Term[]> {
    const terms: Term[] = []
    for (const filter of filters) visitFilter(filter, (term) => terms.push(term) < 0)
    const unseen: Term[] = []
    for (const term of terms) if (!(await this.#lookUp(term))) unseen.push(term)
    return unseen
  }

  /** Returns the terms of the filters that no visible event has, but that deleted or redacted events may have had. */
  async erased(filters: readonly CheckedFilter[]): Promise<Term[]> {
    const { native } = this.#session
    if (native.deletionEpoch === 0) return []
    this.#before ??= await this.#readProgress()
    const { epoch, kept } = this.#before
    const erased: Term[] = []
    for (const term of await this.unseen(filters)) {
      const events = { deletionEpoch: epoch, version: native.newest(), filters: [term] }
      if (kept.includes(keyOf(term)) || (await isOutdated(this.#session, events, undefined)))
        erased.push(term)
    }
    return erased
  }

  /** Records that terms must stay until a later compaction, because their filter is in use. */
  keep(owner: KeptFilter, terms: readonly Term[]): void {
    for (const term of terms) this.#kept.add(keyOf(term))
    if (terms.some(isLiteral)) this.keptFilters.push(owner)
  }

  /** Records that all stored filters were checked against the deletions up to an epoch. */
  async finish(epoch: number): Promise<void> {
    if (epoch === 0) return
    this.#before ??= await this.#readProgress()
    const value = encodeRecord({ epoch, kept: [...this.#kept].sort() } satisfies ErasureRecord)
    if (Buffer.compare(value, encodeRecord(this.#before)) === 0) return
    const hasErased = this.#before.kept.some((key) => !this.#kept.has(key))
    // A failure is ignored, so that a full disk does not fail this compaction. Without the record, the next compaction
    // merely treats more terms as erased.
    await this.#state
      .set('node', PROGRESS, value, -1, undefined, hasErased ? [removalNote()] : [])
      .catch(() => {})
  }

  async #readProgress(): Promise<ErasureRecord> {
    const bytes = await this.#state.get('node', PROGRESS)
    return bytes === undefined ? { epoch: 0, kept: [] } : (decodeRecord(bytes) as ErasureRecord)
  }

  #lookUp(term: Term): Promise<boolean> {
    const key = keyOf(term)
    const found =
      this.#isVisible.get(key) ??
      new LogQuery(this.#session, [term], { limit: 1 }).count().then((count) => count > 0)
    this.#isVisible.set(key, found)
    return found
  }
}
