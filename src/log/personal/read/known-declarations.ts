// The declarations of personal data that an open store follows: its own, and for all other facts the stored ones. Those
// can change at any time.

import { closed, invalidArgument } from '../../../base/errors.js'
import { wait } from '../../../base/platform.js'
import type { CheckedFilter } from '../../read/checked-filter.js'
import { DeclarationHistory, type FactField } from './declaration-history.js'
import { clearNames, type Declarations } from './declarations.js'
import { type BlindIndex, PersonalData } from './personal-data.js'

const POLL_MS = 20

export class KnownDeclarations {
  history = new DeclarationHistory()
  own: Declarations = new Map()
  /** Undefined if no fact was ever declared. */
  personal: PersonalData | undefined
  /** Tells the writer that an append was checked against this history. It is 0 while that lacks the own declaration. */
  revisionCode = 0
  /** Whether this store has appended envelopes of a declared fact that it has not encrypted itself. */
  hasCopiedEnvelopes = false
  /** Called for each new event that has a payload, but neither a declaration nor `encrypt`. */
  onPlaintext: ((fact: string) => void) | undefined
  /** Set if the store has an upcast, which may rename fields without declaring it. Called with each filter that is used. */
  onFilters: ((filters: readonly CheckedFilter[]) => void) | undefined
  /** For each fact that has any, the fields that this process encrypts, while other versions leave them clear. */
  contested = new Map<string, readonly string[]>()
  /** Records that an event has a contested field. The event waits for that, and is refused if it fails. */
  onContested: ((found: FactField) => Promise<void>) | undefined
  /** Whether this process's last attempt to check the stored events for a field has failed. */
  hasCheckFailed = false
  isClosing = false
  #index: BlindIndex | undefined
  readonly #listeners = new Set<() => void>()

  /** Only a store with keys has an `index`. */
  setOwn(own: Declarations, index?: BlindIndex): void {
    this.own = own
    this.#index = index
    this.#update()
  }

  /** Takes the history as the writer has it. */
  setHistory(text: string): void {
    if (text !== this.history.text) {
      this.history = new DeclarationHistory(text)
      this.#update()
    }
    for (const listener of this.#listeners) listener()
  }

  /** Calls back when the history has changed, or comes from another writer. Returns a function that unsubscribes. */
  watch(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => void this.#listeners.delete(listener)
  }

  /** Waits until the stored events were checked for the fields of filters. Rejects if the filters cannot be used then. */
  async whenChecked(
    filters: readonly CheckedFilter[],
    argument: string,
    signal?: AbortSignal,
  ): Promise<void> {
    while (this.personal?.hasUnchecked(filters) && !this.hasCheckFailed) {
      if (this.isClosing) throw closed()
      signal?.throwIfAborted()
      await wait(POLL_MS)
    }
    this.personal?.blind(filters, argument)
  }

  /**
   * Keeps the filters of a running reader right, now and under later declarations. `onRenamed` gets them with the other names
   * of renamed fields, and `onOutdated` an error if they can no longer see a field. Returns a function that ends this.
   */
  watchFilters(
    given: readonly CheckedFilter[],
    onRenamed: (filters: readonly CheckedFilter[]) => void,
    onOutdated: (error: unknown) => void,
  ): (() => void) | undefined {
    let filters = given
    const searchedFields = () => filters.flatMap((one) => this.personal?.searchedFields(one) ?? [])
    const searched = searchedFields()
    if (searched.length === 0 && filters.every(({ payload }) => payload === undefined))
      return undefined
    const check = (): void => {
      try {
        const all = this.personal?.withOtherNames(filters, 'filter') ?? filters
        if (all !== filters) onRenamed(all)
        filters = all
      } catch (error) {
        onOutdated(error)
      }
      const searchable = searchedFields()
      const field =
        searched.find((one) => !searchable.includes(one)) ??
        this.personal?.encryptedFieldOf(filters)
      if (field === undefined) return
      const problem = `would miss events, because they have '${field}' encrypted, and the declaration of personal data does not make it searchable for this reader. Test the field in your code instead`
      onOutdated(invalidArgument('filter', problem))
    }
    check()
    return this.watch(check)
  }

  #update(): void {
    const { own, history } = this
    const isEmpty = own.size === 0 && history.text === ''
    this.personal = isEmpty ? undefined : new PersonalData(own, history, this.#index)
    this.revisionCode = history.includes(own) ? history.revisionCode : 0
    this.contested = new Map()
    for (const [fact, declared] of this.personal?.facts ?? []) {
      const known = [...clearNames(declared), ...history.encryptedFieldsOf(fact)]
      const newest = history.versionsOf(fact).at(-1) ?? declared
      const dropped = history
        .activeVersionsOf(fact)
        .flatMap(({ except }) => except.filter((name) => history.mayTrack(fact, name)))
      const fields = [...new Set([...clearNames(newest), ...dropped])].filter(
        (name) => !known.includes(name),
      )
      if (fields.length > 0) this.contested.set(fact, fields)
    }
  }
}
