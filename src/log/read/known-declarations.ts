// The declarations of personal data that an open store follows: its own, and for all other facts the stored ones. Those
// can change at any time.

import { warn } from '../../base/warnings.js'
import { DeclarationHistory } from './declaration-history.js'
import type { Declarations } from './declarations.js'
import type { CheckedFilter } from './filter.js'
import { type BlindIndex, PersonalData } from './personal.js'

export class KnownDeclarations {
  history = new DeclarationHistory()
  own: Declarations = new Map()
  /** Undefined if no fact was ever declared. */
  personal: PersonalData | undefined
  /** Tells the writer that an append was checked against this history. It is 0 while that lacks the own declaration. */
  stamp = 0
  /** Whether this store has appended envelopes of a declared fact that it has not sealed itself. */
  hasCopiedEnvelopes = false
  /** Called for each new event that has a payload, but neither a declaration nor `encrypt`. */
  onPlaintext: ((fact: string) => void) | undefined
  /** Whether payloads go through the option `upcast` when they are read. */
  hasUpcast = false
  /** Set if the store has an upcast, which may rename fields without declaring it. Called with each filter that is used. */
  onFilters: ((filters: readonly CheckedFilter[]) => void) | undefined
  #index: BlindIndex | undefined
  readonly #warnedOf = new Set<string>()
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

  /** Warns if a later declaration makes the filters of a running reader miss events. Returns a function that ends this. */
  guard(filters: readonly CheckedFilter[]): (() => void) | undefined {
    if (filters.every(({ payload }) => payload === undefined)) return undefined
    let before = this.personal
    return this.watch(() => {
      const [{ personal }, earlier] = [this, before]
      before = personal
      const known = earlier?.outdatedFields(filters) ?? []
      for (const field of personal?.outdatedFields(filters) ?? []) {
        if (known.includes(field) || this.#warnedOf.has(field)) continue
        this.#warnedOf.add(field)
        warn(
          'TETRALOG_FIELD_ENCRYPTED',
          `Another process has declared the field '${field}' as encrypted or renamed. A running subscription, projection or consumer filters on it, and misses new events from now on. Start it again from an earlier position, with a filter that fits the new declaration.`,
        )
      }
    })
  }

  #update(): void {
    this.#warnedOf.clear()
    const { own, history } = this
    const isEmpty = own.size === 0 && history.text === ''
    this.personal = isEmpty ? undefined : new PersonalData(own, history, this.#index)
    this.stamp = history.includes(own) ? history.stamp : 0
  }
}
