// Handles append conditions in a store that encrypts. The engine sees only unencrypted data, so a condition on an
// encrypted field would always pass. A condition on a searchable field is therefore rewritten as a search of the blind
// index, and conditions on other encrypted fields are rejected.

import type { EncodedAppend } from '../../core/append/event-encoder.js'
import { refuseAppend } from '../../core/append/packed.js'
import { memberPath } from '../../core/codec/json.js'
import type { Packer } from '../../core/codec/packer.js'
import { invalidArgument } from '../../core/errors/errors.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import { admitsFact } from '../../core/read/patterns.js'
import type { KnownDeclarations } from '../read/known-declarations.js'
import type { PersonalData } from '../read/personal-data.js'

/** The append that a condition or an envelope belongs to. */
interface Search {
  readonly filters: readonly CheckedFilter[]
  /** The offset of the condition's `after`. */
  readonly afterAt: number
  /** The offset of its append. */
  readonly appendAt: number
  readonly owner: EncodedAppend
}

export class EncryptedConditions {
  readonly #packer: Packer
  readonly #declarations: KnownDeclarations
  #searches: Search[] = []
  #unchecked: (Search & { readonly argument: string })[] = []
  #owner: EncodedAppend = {}
  #appendAt = 0
  /** The filters in the conditions of the append that is being packed. */
  #filters: { readonly filter: CheckedFilter; readonly argument: string }[] = []

  constructor(packer: Packer, declarations: KnownDeclarations) {
    this.#packer = packer
    this.#declarations = declarations
  }

  /** Whether the buffer contains searches. If so, it must not be handed over until `skipErased()` has resolved. */
  get hasSearches(): boolean {
    return this.#searches.length > 0
  }

  /**
   * Whether the buffer contains conditions on unchecked fields. If so, it must not be handed over until `awaitChecks()`
   * has resolved.
   */
  get hasUnchecked(): boolean {
    return this.#unchecked.length > 0
  }

  beginAppend(owner: EncodedAppend, at: number): void {
    this.#appendAt = at
    if (owner === this.#owner) return
    this.#owner = owner
    if (this.#filters.length > 0) this.#filters = []
  }

  discardFrom(at: number): void {
    while ((this.#searches.at(-1)?.afterAt ?? -1) >= at) this.#searches.pop()
    while ((this.#unchecked.at(-1)?.afterAt ?? -1) >= at) this.#unchecked.pop()
  }

  /** Registers the filters of a condition, in the form in which they are packed. */
  add(filters: readonly CheckedFilter[], afterAt: number, argument: string): void {
    if (this.#declarations.personal?.hasSearch(filters))
      this.#searches.push({ filters, afterAt, appendAt: this.#appendAt, owner: this.#owner })
    for (const filter of filters) this.#filters.push({ filter, argument })
  }

  addIfUnchecked(filters: readonly CheckedFilter[], afterAt: number, argument: string): void {
    if (this.#declarations.personal?.hasUnchecked(filters))
      this.#unchecked.push({
        filters,
        afterAt,
        appendAt: this.#appendAt,
        argument,
        owner: this.#owner,
      })
  }

  /**
   * Waits until the stored events have been checked for the unchecked fields in conditions. An append whose condition
   * would miss events is refused.
   */
  async awaitChecks(): Promise<void> {
    for (const { filters, afterAt, appendAt, argument, owner } of this.#unchecked) {
      await this.#declarations
        .whenChecked(filters, argument, owner.signal)
        .catch((error: unknown) => {
          owner.refusal ??= error
          refuseAppend(this.#packer.bytes, appendAt)
          this.#searches = this.#searches.filter((search) => search.afterAt !== afterAt)
        })
    }
    this.#unchecked = []
  }

  /** Rejects an append whose conditions test a field that its option `encrypt` does not leave clear. */
  refuseUnmatchable(fact: string, except: readonly string[]): void {
    for (const { filter, argument } of this.#filters) {
      const field = Object.keys(filter.payload ?? {}).find((name) => !except.includes(name))
      if (field === undefined || !admitsFact(filter, fact)) continue
      throw invalidArgument(
        memberPath(`${argument}.payload`, [field]),
        `can never match '${fact}' events like this one, because the append encrypts that field: list it in encrypt.except, declare it as searchable in encryption.personal, or name only other facts in the filter`,
      )
    }
  }

  /** Moves the `after` of each search past the matches of erased subjects, which the engine cannot tell from others. */
  async skipErased(): Promise<void> {
    const skip = async ({ filters, afterAt, appendAt, owner }: Search): Promise<void> => {
      const { view, bytes } = this.#packer
      try {
        const { index } = this.#declarations.personal as PersonalData
        const after = await index.skipErased(filters, view.getFloat64(afterAt, true))
        view.setFloat64(afterAt, after, true)
      } catch (error) {
        owner.refusal ??= error
        refuseAppend(bytes, appendAt)
      }
    }
    const searches = this.#searches.splice(0)
    if (searches.length < 2 || (await this.#mayMatch(searches)))
      await Promise.all(searches.map(skip))
  }

  /**
   * Checks all searches with one query, which usually finds nothing. If that query fails, each search runs separately.
   */
  #mayMatch(searches: readonly Search[]): Promise<boolean> {
    const { index } = this.#declarations.personal as PersonalData
    const { view } = this.#packer
    const after = searches.reduce(
      (lowest, { afterAt }) => Math.min(lowest, view.getFloat64(afterAt, true)),
      Number.POSITIVE_INFINITY,
    )
    const filters = searches.flatMap((search) => search.filters)
    return index.hasEntries(filters, after).catch(() => true)
  }
}
