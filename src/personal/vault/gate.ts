// The only way to reach the vault.
//
// Erasing a subject by destroying its key is safe only with the right vault (vault.ts) in its latest state.
// So before each use, the gate checks that this copy of the vault is current, and
// that it belongs to the store (binding.ts). Before a change, it also checks that the master keys are current, and that
// the caller has permission for every step. docs/internals/encryption.md explains the design.

import { type BucketDurability, bucketDurability } from '../../bucket/store/durability.js'
import type { StoreContext } from '../../core/context.js'
import { fromData } from '../../core/errors/error-data.js'
import { demand } from '../../core/permissions.js'
import { beforeRead } from '../../core/read/current.js'
import { readEachLatest } from '../../core/read/single-events.js'
import { ERASED } from '../codec/vault-facts.js'
import { VaultBinding } from './binding.js'
import type { Binding } from './calls.js'
import { inVault, type Vault } from './vault.js'

/**
 * Waits or rejects if the vault is a node that has lost its journal. It would still answer from its own copy, which may
 * lack erasures.
 */
async function awaitCurrentCopy({ session }: StoreContext): Promise<void> {
  session.refuseIfClosed()
  if (session.health.problem !== undefined) await session.catchUp?.()
}

/** Returns which of the subjects a vault has erased. This needs no master key. */
export async function erasedAmong(
  vault: StoreContext,
  subjects: readonly string[],
): Promise<string[]> {
  await (beforeRead(vault.session) ?? awaitCurrentCopy(vault))
  const events = await readEachLatest(vault.session, subjects)
  return subjects.filter((_, nth) => events[nth]?.fact === ERASED)
}

export class VaultGate {
  readonly #session: StoreContext['session']
  readonly #durability: BucketDurability | undefined
  readonly #vault: Vault
  readonly #binding: VaultBinding

  constructor(store: StoreContext, vault: Vault) {
    this.#session = store.session
    // Only a remote writer needs this. A writer in this thread uploads the vault before the store by itself.
    this.#durability = store.access.mode !== 'embedded' ? bucketDurability(store) : undefined
    this.#vault = vault
    this.#binding = new VaultBinding(store, vault)
  }

  /** The vault as a store, for following its erasures. */
  get store(): StoreContext {
    return this.#vault.store
  }

  /** The reading side of the store whose events the keys belong to. */
  get session(): StoreContext['session'] {
    return this.#session
  }

  binding(): Promise<Binding | undefined> {
    return this.#binding.read()
  }

  /** Whether the store is bound to this vault, and this copy has all keys that the store relies on. */
  isComplete(): Promise<boolean> {
    return this.#binding.isReached()
  }

  /** Whether `acceptVault()` has bound the store, so that the vault may lack subjects of its events. */
  get isReplacement(): boolean {
    return this.#binding.isAccepted
  }

  get mayWrite(): boolean {
    return this.#vault.mayWrite
  }

  /** Rejects if the vault is not the store's. */
  verify(): Promise<void> {
    return this.#binding.verify()
  }

  /** Rejects if this process has missed a rotation of the master key. */
  checkMasterKeys(): Promise<void> {
    return this.#vault.checkRing()
  }

  async forReading(): Promise<Pick<Vault, 'newest' | 'unwrap'>> {
    await inVault(awaitCurrentCopy(this.store))
    await this.#binding.verify()
    return this.#vault
  }

  async forNewKeys(): Promise<Pick<Vault, 'put'>> {
    await this.forReading()
    await Promise.all([inVault(this.#vault.checkRing()), this.#binding.establish()])
    return this.#vault
  }

  /**
   * Like `forNewKeys()`, but does not bind the store. The index key and error keys may be created when a new store
   * has no events yet to check the vault against.
   */
  async forOwnKeys(): Promise<Pick<Vault, 'put'>> {
    await this.forReading()
    await Promise.all([inVault(this.#vault.checkRing()), this.#binding.compare()])
    return this.#vault
  }

  /**
   * Checks for `admin` up front, because the first step of destroying keys needs only `append` and cannot be undone.
   * `call` names the operation in errors.
   */
  async forDestroying(
    call: string,
  ): Promise<
    Pick<
      Vault,
      'store' | 'markErased' | 'markKnown' | 'firstMarks' | 'deleteKeys' | 'purge' | 'rewrap'
    >
  > {
    const mayFinish = async () => demand(this.store.access.permission, 'admin', call)
    await inVault(mayFinish())
    if (this.store.info.readOnly) {
      const message = `The vault is read-only, and ${call} changes it: open the vault for writing.`
      throw fromData({ code: 'ERR_READ_ONLY', message })
    }
    await this.#binding.refresh()
    await this.forNewKeys()
    return this.#vault
  }

  /**
   * Records that the store relies on the vault up to a position, so that an older copy of it is refused. Returns a
   * function that throws once the store has been restored, and may have lost that record.
   */
  async relyOn(position: number): Promise<() => void> {
    const refuseRestoredStore = this.#session.pinLog()
    // The store's bucket must never get ahead of the vault's, or the two backups could not be restored together.
    if (this.#durability?.level === 'default') await inVault(this.#durability.confirmKeys())
    await this.#binding.establish()
    await this.#binding.advance(position)
    return refuseRestoredStore
  }
}

/** The subject under which the calls that change a store's vault wait for each other. */
export const VAULT_CALLS = '\0vault'
