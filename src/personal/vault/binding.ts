// Binds a store to its vault. With another vault, or an older copy of its own, a known subject would get a second key,
// an erasure would destroy nothing, and erased subjects would be readable again.
//
// The store records the vault's id, and a checkpoint in the vault's log that advances with each new key and erasure. A
// store without that record, such as one from an earlier release, is checked by trying the vault's keys on its newest
// encrypted events.

import { isVaultError } from '../../core/codec/envelope-type.js'
import type { StoreContext } from '../../core/context.js'
import { isWriterUnavailable, keyError } from '../../core/errors/errors.js'
import { Mutex } from '../../core/loop/mutex.js'
import { EVERYTHING } from '../../core/read/filter.js'
import { LogQuery } from '../../core/read/query.js'
import { newestPosition } from '../../core/read/session.js'
import type { RecordedEvent } from '../../types/index.js'
import { newestEnvelopeBound } from '../declaring/envelope-bound.js'
import { isSameBinding, positionIn } from './binding-record.js'
import { BIND_VAULT, type Binding, READ_BINDING } from './calls.js'
import { inVault, type Vault } from './vault.js'

/** The check of an unbound store stops after this many subjects or events. It uses the newest event of each subject. */
const SAMPLE = { subjects: 1000, events: 20_000 }

const ADVICE = 'If that is lost, call acceptVault() on the store, opened without encryption.'

export class VaultBinding {
  readonly #store: StoreContext
  readonly #vault: Vault
  /** The binding that the vault was last verified against. */
  #binding: Binding | undefined
  /** Whether the vault has passed the comparison with the store's encrypted events. */
  #matchesEvents = false
  /**
   * Functions that throw if either log was replaced since the verification, as by a restore. Undefined until the vault
   * is verified.
   */
  #logChecks: (() => void)[] | undefined
  readonly #mutex = new Mutex()
  /** The highest position that a pending `advance()` is waiting for. */
  #awaited = -1

  constructor(store: StoreContext, vault: Vault) {
    this.#store = store
    this.#vault = vault
  }

  get isAccepted(): boolean {
    return this.#binding?.acceptedUpTo !== undefined
  }

  /** Rejects if the store is bound to another vault, or to a later state of this one. */
  async verify(): Promise<void> {
    if (!this.#isVerified) await this.#mutex.run(() => this.#verify())
  }

  /**
   * Reads the binding again, because another process may have accepted another vault. If the store is unreachable, the
   * last binding stays in force.
   */
  async refresh(): Promise<void> {
    await this.#mutex.run(async () => {
      if (!this.#isVerified || this.#binding === undefined) return
      const logChecks = this.#logChecks
      this.#logChecks = undefined
      await this.#verify().catch((error: unknown) => {
        if (!isWriterUnavailable(error) || isVaultError(error)) throw error
        this.#logChecks = logChecks
      })
    })
  }

  /** Verifies the vault before it is changed, and binds the store if it is not bound yet. */
  async establish(): Promise<void> {
    if (this.#isVerified && (this.#binding !== undefined || this.#matchesEvents)) return
    await this.#mutex.run(async () => {
      if (this.#binding === undefined && !this.#matchesEvents) this.#logChecks = undefined
      await this.#verify()
      if (this.#binding !== undefined || this.#matchesEvents) return
      await this.#compareWithEvents()
      if (this.#mayRecord) await this.#record(await this.#newestSynced())
      this.#matchesEvents = true
    })
  }

  /**
   * Makes the same checks as `establish()`, but leaves the store unbound, so that events imported later are still
   * compared.
   */
  async compare(): Promise<void> {
    await this.verify()
    if (this.#binding === undefined) await this.#compareWithEvents()
  }

  /** Returns the binding that is stored now. */
  async read(): Promise<Binding | undefined> {
    return this.#store.writer.call(READ_BINDING, this.#vault.store.info.id)
  }

  /** Whether the stored binding names this vault, and this copy of the vault has reached the binding's checkpoint. */
  async isReached(): Promise<boolean> {
    const { info, access } = this.#vault.store
    if (access.isLimited) return false
    const binding = await this.read()
    return binding?.vault === info.id && this.#vault.hasReached(binding.checkpoint)
  }

  /** Records that the store relies on the vault up to a position. */
  async advance(position: number): Promise<void> {
    if (!this.#mayRecord || this.#covers(position)) return
    this.#awaited = Math.max(this.#awaited, position)
    await this.#mutex.run(async () => {
      // Each write costs a sync, so this one covers all waiting callers.
      const newest = Math.max(this.#awaited, position)
      this.#awaited = -1
      if (!this.#covers(position)) await this.#record(newest)
    })
  }

  #covers(position: number): boolean {
    return this.#binding !== undefined && positionIn(this.#binding) >= position
  }

  get #mayRecord(): boolean {
    const { info, access } = this.#store
    if (info.readOnly || access.permission === 'read') return false
    // A tenant may have a vault of its own, so a limited token must not create the store's binding.
    return !access.isLimited || this.#binding !== undefined
  }

  get #isVerified(): boolean {
    try {
      for (const check of this.#logChecks ?? []) check()
    } catch {
      this.#logChecks = undefined
    }
    return this.#logChecks !== undefined
  }

  async #verify(): Promise<void> {
    if (this.#isVerified) return
    const { session } = this.#vault.store
    const logChecks = [session.pinLog(), this.#store.session.pinLog()]
    this.#matchesEvents = false
    await this.#adopt(await this.read())
    this.#logChecks = logChecks
  }

  async #adopt(binding: Binding | undefined): Promise<void> {
    const { id } = this.#vault.store.info
    if (binding !== undefined && binding.vault !== id) {
      const problem = `This store is bound to the vault with the id ${binding.vault}, but was opened with the one with the id ${id}: open it with its own vault.`
      throw keyError('vault', `${problem} ${ADVICE}`)
    }
    if (binding !== undefined && !(await inVault(this.#vault.hasReached(binding.checkpoint)))) {
      const problem = `The vault is older than this store: it lacks keys or erasures up to its position ${positionIn(binding)}. Use a newer backup of the vault.`
      throw keyError('vault', `${problem} ${ADVICE}`)
    }
    this.#binding = binding
  }

  /** Returns a position of the vault that is durable, or -1 if this process cannot sync the vault. */
  async #newestSynced(): Promise<number> {
    const vault = this.#vault
    return vault.mayWrite ? inVault(vault.sync()) : -1
  }

  async #record(position: number): Promise<void> {
    const { session, info } = this.#vault.store
    const next = { vault: info.id, checkpoint: await inVault(session.checkpointAt(position)) }
    try {
      do {
        const change = { previous: this.#binding, next }
        const stored = await this.#store.writer.call(BIND_VAULT, change)
        if (isSameBinding(stored, next)) this.#binding = stored
        // Another process changed the binding first. It may be ahead of this copy of the vault, so it is verified.
        else await this.#adopt(stored)
      } while (!this.#covers(position))
    } catch (error) {
      if (!isWriterUnavailable(error)) this.#logChecks = undefined
      throw error
    }
  }

  async #compareWithEvents(): Promise<void> {
    const vault = this.#vault
    if (await inVault(vault.hasOwnVault())) {
      const problem = 'The vault is itself a store with encrypted events: are the two swapped?'
      throw keyError('vault', problem)
    }
    const bound = await newestEnvelopeBound(this.#store)
    if (bound === -1) return
    const unreadable = await inVault(vault.unreadableSubjects(await this.#sample(bound)))
    const subject = unreadable.withoutKey[0] ?? unreadable.withOtherKey[0]
    // Deleted events cannot be compared, but may be undeleted, so an empty vault is refused for them too.
    const isEmpty = bound !== undefined && (await inVault(newestPosition(vault.store.session))) < 0
    if (subject === undefined && !isEmpty) return
    const events = subject === undefined ? 'the encrypted events' : `the events of '${subject}'`
    const problem = `The vault has no key for ${events} in this store, so it is another vault or an older copy: open the store with its own.`
    throw keyError('vault', `${problem} ${ADVICE}`, subject)
  }

  /** Returns the newest encrypted event of each of the most recently written subjects. */
  async #sample(asOf: number | undefined): Promise<RecordedEvent[]> {
    const newest = new Map<string, RecordedEvent>()
    const window = { asOf, backwards: true, decrypt: false }
    let count = 0
    for await (const events of new LogQuery(this.#store.session, EVERYTHING, window).batches()) {
      for (const event of events) {
        const { subject } = event
        if (subject !== undefined && !newest.has(subject)) newest.set(subject, event.detach())
      }
      // Counting starts at the newest encrypted event, however far back that is.
      if (newest.size > 0) count += events.length
      if (newest.size >= SAMPLE.subjects || count >= SAMPLE.events) break
    }
    return [...newest.values()]
  }
}
