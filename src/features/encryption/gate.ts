// The one way to the vault. Before a call may use it, the gate checks that this copy of the vault is current, that it belongs to the
// store, and for a change, that the master keys are current and that the caller has the permission for every step.

import { demand } from '../../base/permissions.js'
import type { StoreContext } from '../../log/context.js'
import { readEachLatest } from '../../log/read/single-events.js'
import { VaultBinding } from './binding.js'
import { ERASED, inVault, type Vault } from './vault.js'

/** A node that has lost its journal would still answer from its own copy, which may lack erasures. This waits or rejects then. */
async function awaitCurrentCopy({ session }: StoreContext): Promise<void> {
  session.refuseIfClosed()
  if (session.health.problem !== undefined) await session.catchUp?.()
}

/** Returns those of some subjects that a vault has erased. That needs no master key. */
export async function erasedAmong(
  vault: StoreContext,
  subjects: readonly string[],
): Promise<string[]> {
  await awaitCurrentCopy(vault)
  const events = await readEachLatest(vault.session, subjects)
  return subjects.filter((_, nth) => events[nth]?.fact === ERASED)
}

export class VaultGate {
  readonly #vault: Vault
  readonly #binding: VaultBinding

  constructor(store: StoreContext, vault: Vault) {
    this.#vault = vault
    this.#binding = new VaultBinding(store, vault)
  }

  /** The vault as a store, for following its erasures. */
  get store(): StoreContext {
    return this.#vault.store
  }

  get mayWrite(): boolean {
    return this.#vault.mayWrite
  }

  /** Rejects if the vault is not the store's. */
  verify(): Promise<void> {
    return this.#binding.verify()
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

  /** `call` is named if the permission is missing. Its first step needs only `append`, and could not be undone. */
  async forDestroying(call: string): Promise<Pick<Vault, 'markErased' | 'destroyKeys' | 'rewrap'>> {
    const mayFinish = async () => demand(this.store.permission?.() ?? 'admin', 'admin', call)
    await inVault(mayFinish())
    await this.#binding.refresh()
    await this.forNewKeys()
    return this.#vault
  }

  /** Records that the store relies on the vault up to a position, so that an older copy of it is refused. */
  async relyOn(position: number): Promise<void> {
    await this.#binding.establish()
    await this.#binding.advance(position)
  }
}
