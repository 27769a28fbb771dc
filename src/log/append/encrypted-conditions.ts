// Conditions of appends in a store that encrypts. The engine sees only what is clear, so a condition on an encrypted field would
// always pass. One on a searchable field becomes a search of the blind index, and others are refused.

import { isRecord } from '../../base/describe.js'
import { invalidArgument } from '../../base/errors.js'
import { warn } from '../../base/warnings.js'
import type { Bound } from '../codec/envelope.js'
import { memberPath } from '../codec/json.js'
import type { Packer } from '../codec/packer.js'
import type { CheckedFilter } from '../read/filter.js'
import { admits } from '../read/patterns.js'
import type { PersonalData } from '../read/personal.js'
import { type PayloadField, parsedValue } from './payload-fields.js'

/** The append that a condition or an envelope belongs to. */
export interface Owner {
  /** Set if it could not be prepared. The append is then refused with this error, unless it is a duplicate. */
  refusal?: unknown
}

interface Search {
  readonly filters: readonly CheckedFilter[]
  /** The offset of the condition's `after`. */
  readonly afterAt: number
  readonly owner: Owner
}

let hasWarned = false

export class EncryptedConditions {
  readonly #packer: Packer
  readonly #personal: PersonalData | undefined
  #searches: Search[] = []
  #owner: Owner = {}
  /** The filters in the conditions of the append that is being packed. */
  #filters: { readonly filter: CheckedFilter; readonly argument: string }[] = []
  #asksForFields = false

  constructor(packer: Packer, personal: PersonalData | undefined) {
    this.#packer = packer
    this.#personal = personal
  }

  /** Whether the packed bytes have searches. They must not be handed over before `skipErased()` has resolved. */
  get hasSearches(): boolean {
    return this.#searches.length > 0
  }

  /** Whether a condition of the append that is being packed looks at payloads. */
  get asksForFields(): boolean {
    return this.#asksForFields
  }

  beginAppend(owner: Owner): void {
    if (owner === this.#owner) return
    this.#owner = owner
    this.#asksForFields = false
    if (this.#filters.length > 0) this.#filters = []
  }

  discardFrom(at: number): void {
    while ((this.#searches.at(-1)?.afterAt ?? -1) >= at) this.#searches.pop()
  }

  /** Returns the filters to pack for a condition. */
  add(
    given: readonly CheckedFilter[],
    afterAt: number,
    argument: string,
  ): readonly CheckedFilter[] {
    const filters = this.#personal?.blind(given, argument) ?? given
    if (this.#personal?.hasSearch(filters))
      this.#searches.push({ filters, afterAt, owner: this.#owner })
    for (const filter of filters) {
      this.#filters.push({ filter, argument })
      this.#asksForFields ||= filter.payload !== undefined
    }
    return filters
  }

  /**
   * Refuses an append whose conditions ask for a value that it encrypts itself, because they would let every duplicate in. A filter
   * with another value, or beside one that can match, may be meant for unencrypted events, and only gets a warning.
   */
  refuseBlind({ entity, fact }: Bound, encrypted: readonly PayloadField[]): void {
    const hiddenOf = ({ payload = {} }: CheckedFilter) =>
      encrypted.find(({ name }) => Object.hasOwn(payload, name))
    if (this.#filters.every(({ filter }) => hiddenOf(filter) === undefined)) return
    const own = this.#filters
      .filter(({ filter }) => admits(filter, 'fact', fact) && admits(filter, 'entity', entity))
      .map(({ filter, argument }) => ({ filter, argument, field: hiddenOf(filter) }))
    const repeating = own.find(({ filter, field }) => field && asksForValueOf(filter, field))
    const { argument, field } = repeating ?? own.find(({ field }) => field) ?? {}
    if (field === undefined) return
    const path = memberPath(`${argument}.payload`, [field.name])
    const problem = `can never match '${fact}' events like this one, because the append encrypts that field: declare it as searchable in encryption.personal`
    if (repeating && own.every(({ field }) => field)) throw invalidArgument(path, problem)
    if (!hasWarned) warn('TETRALOG_CONDITION_ENCRYPTED', `${path} ${problem}.`)
    hasWarned = true
  }

  /** Whether a condition of this append searches for an entry of the blind index. */
  searchesFor(entry: string): boolean {
    return this.#filters.some(
      ({ filter: { tags } }) => tags?.all?.includes(entry) || tags?.any?.includes(entry),
    )
  }

  /** Moves the `after` of each search past the matches of erased subjects, which the engine cannot tell from others. */
  async skipErased(): Promise<void> {
    const skip = async ({ filters, afterAt, owner }: Search): Promise<void> => {
      const { view } = this.#packer
      // No log is that long, so the engine stores nothing. It still knows a duplicate by its ids.
      let after = Number.MAX_SAFE_INTEGER
      try {
        const { index } = this.#personal as PersonalData
        after = await index.skipErased(filters, view.getFloat64(afterAt, true))
      } catch (error) {
        owner.refusal ??= error
      }
      view.setFloat64(afterAt, after, true)
    }
    const searches = this.#searches.splice(0)
    if (searches.length < 2 || (await this.#mayMatch(searches)))
      await Promise.all(searches.map(skip))
  }

  /** Most values are new, which one query can show for all searches. After an error each search finds out for itself. */
  #mayMatch(searches: readonly Search[]): Promise<boolean> {
    const { index } = this.#personal as PersonalData
    const { view } = this.#packer
    const after = searches.reduce(
      (lowest, { afterAt }) => Math.min(lowest, view.getFloat64(afterAt, true)),
      Number.POSITIVE_INFINITY,
    )
    const filters = searches.flatMap((search) => search.filters)
    return index.hasEntries(filters, after).catch(() => true)
  }
}

/** Whether a filter asks for a value that a field has. Objects are not compared, and count as equal. */
function asksForValueOf({ payload }: CheckedFilter, field: PayloadField): boolean {
  const values: unknown[] = [parsedValue(field)].flat()
  return [payload?.[field.name]].flat().some((one) => isRecord(one) || values.includes(one))
}
