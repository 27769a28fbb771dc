// Holds the declarations of personal data that an open store follows: the process's own declarations, and the stored
// declarations of all other facts. The stored declarations can change at any time.

import { closed, invalidArgument } from '../../core/errors/errors.js'
import { now, wait } from '../../core/loop/platform.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import type { ClearData, StoredInClear } from './clear-data.js'
import { type ClearFields, DeclarationHistory, type FactField } from './declaration-history.js'
import { clearNames, type Declarations } from './declarations.js'
import { type BlindIndex, PersonalData } from './personal-data.js'

const POLL_MS = 20
/** How long calls wait for a check in another process. That process may have ended, and an append holds up later ones. */
const OTHERS_CHECK_MS = 5000
/** How long an outdated append waits for the writer's history. A restored store may never reach that revision. */
const REVISION_MS = 1000

export class KnownDeclarations {
  history = new DeclarationHistory()
  own: Declarations = new Map()
  /** The facts that this process declares as clear. */
  ownClear: readonly string[] = []
  /** Undefined if everything may be stored in the clear. */
  clearData: ClearData | undefined
  /** Undefined if no fact was ever declared. */
  personal: PersonalData | undefined
  /**
   * Each append carries this code, to tell the writer which history it was checked against. The code is 0 until the
   * history includes this process's own declarations.
   */
  revisionCode = 0
  /** Whether any append has been given a `mark`. */
  hasMarks = false
  /** Whether this store has appended envelopes of a declared fact that it has not encrypted itself. */
  hasCopiedEnvelopes = false
  /**
   * The *contested* fields, by fact. This process would encrypt them, but another version of the declaration leaves
   * them clear, and the history does not list them as encrypted yet. A fact without such fields has no entry.
   */
  contested = new Map<string, readonly string[]>()
  /**
   * Records in the store that an event is about to encrypt a contested field. The append waits for the returned
   * promise, and is refused if the promise rejects.
   */
  onContested: ((found: FactField) => Promise<void>) | undefined
  /** Like `onContested`, for the first envelope of a fact that is not personal. */
  onUndeclared: ((found: ClearFields) => Promise<void>) | undefined
  /** Who checks the stored events for unchecked fields. `failed` means that this process's last attempt has failed. */
  checker: 'others' | 'self' | 'failed' = 'others'
  isClosing = false
  /** Returns the engine's own copy of the history, which another thread or process may have changed. See `newest`. */
  ofEngine: (() => DeclarationHistory | undefined) | undefined
  #index: BlindIndex | undefined
  #found: StoredInClear | undefined
  #historyAtStart = this.history
  /** When this process learnt of the check that is running. */
  #uncheckedSince = 0
  readonly #listeners = new Set<() => void>()

  /** Only a store with keys has an `index`. */
  setOwn(own: Declarations, clear: readonly string[], index?: BlindIndex): void {
    this.own = own
    this.ownClear = clear
    this.#index = index
    this.#historyAtStart = this.history
    this.#update()
  }

  /** Notes what this process has found stored in the clear. That applies until the history has such findings. */
  setFound(found: StoredInClear): void {
    this.#found = found
    this.#update()
  }

  /** Whether the history has this process's own declarations. */
  get isRecorded(): boolean {
    const { history } = this
    return history.includes(this.own) && this.ownClear.every((one) => history.clear.includes(one))
  }

  /** The revision that outdates an append which is checked now. */
  get mark(): number {
    return this.history.revision + 1
  }

  /** Waits for a short time until the history has this revision. */
  async whenReached(revision: number): Promise<void> {
    const end = now() + REVISION_MS
    while (this.history.revision < revision && now() < end) await wait(POLL_MS)
  }

  /** Replaces the history by the writer's copy. The listeners are called even if it is unchanged. */
  setHistory(text: string): void {
    if (text !== this.history.text) {
      if (this.history.unchecked.length === 0) this.#uncheckedSince = now()
      this.history = new DeclarationHistory(text)
      this.#update()
    }
    for (const listener of this.#listeners) listener()
  }

  /**
   * A history that is at least as new as every event that this process can read. `history` may be older, because the
   * writer's message about a change can arrive after the first event under it.
   */
  get newest(): DeclarationHistory {
    const other = this.ofEngine?.()
    return other !== undefined && other.revision > this.history.revision ? other : this.history
  }

  /** Follows `newest` from now on. Do not call it while an append is being packed. */
  refresh(): void {
    const { newest } = this
    if (newest !== this.history) this.setHistory(newest.text)
  }

  /** Calls back when the history has changed, or comes from another writer. Returns a function that unsubscribes. */
  watch(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => void this.#listeners.delete(listener)
  }

  /** Whether this process has waited too long for another one to check the unchecked fields. */
  get isCheckOverdue(): boolean {
    return (
      this.checker === 'others' &&
      now() - this.#uncheckedSince >= OTHERS_CHECK_MS &&
      this.history.unchecked.length > 0
    )
  }

  /**
   * Waits until the stored events have been checked for all unchecked fields in the filters. Rejects if the check
   * fails, takes too long in another process, or shows that the filters would miss events.
   */
  async whenChecked(
    filters: readonly CheckedFilter[],
    argument: string,
    signal?: AbortSignal,
  ): Promise<void> {
    while (
      this.personal?.hasUnchecked(filters) &&
      this.checker !== 'failed' &&
      !this.isCheckOverdue
    ) {
      if (this.isClosing) throw closed()
      signal?.throwIfAborted()
      await wait(POLL_MS)
    }
    this.personal?.blind(filters, argument)
  }

  /** See `PayloadHook.watchFilters()`. */
  watchFilters(
    given: readonly CheckedFilter[],
    withOtherNames: (filters: readonly CheckedFilter[]) => readonly CheckedFilter[],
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
        const all = withOtherNames(filters)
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
      const problem = `would miss events, because they have '${field}' encrypted, and the declaration of personal data does not make it searchable for this reader. Name only other facts in the filter, or test the field in your code`
      onOutdated(invalidArgument('filter', problem))
    }
    check()
    return this.watch(check)
  }

  #update(): void {
    const { own, history } = this
    const isEmpty = own.size === 0 && history.isEmpty
    this.personal = isEmpty
      ? undefined
      : new PersonalData(own, history, this.#index, this.#historyAtStart)
    this.clearData = history.clearDataFor(this.personal?.facts ?? own, this.ownClear, this.#found)
    this.revisionCode = this.isRecorded ? history.revisionCode : 0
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
