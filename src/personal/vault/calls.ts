// Declares the writer calls that bind a store to its vault, and that check an erasure.
import type { CallDeclaration } from '../../core/calls/writer.js'
import type { Checkpoint } from '../../types/index.js'

export interface Binding {
  /** The id of the vault. */
  readonly vault: string
  /** A point in the vault's log, after every key and erasure that the store relies on. */
  readonly checkpoint: Checkpoint
  /** The store's newest position at the last `acceptVault()`. The vault may lack keys of the events up to there. */
  readonly acceptedUpTo?: number | undefined
}

/** Takes the id of the caller's vault. A limited token receives the binding only if it names the bound vault. */
export const READ_BINDING: CallDeclaration<string, Binding | undefined> = {
  name: 'readBinding',
  action: 'Using the vault',
  right: 'read',
}

export interface BindingChange {
  /** The binding that the caller has verified. If the store has a different one by now, nothing is changed. */
  readonly previous: Binding | undefined
  readonly next: Binding
}

/** Binds the store, or advances its checkpoint. Returns the binding that is stored afterwards. */
export const BIND_VAULT: CallDeclaration<BindingChange, Binding> = {
  name: 'bindVault',
  action: 'Using the vault',
  right: 'append',
  writes: 'checkpoint',
  decides: true,
}

/** Like `BIND_VAULT`, but accepts any vault and any checkpoint. */
export const ACCEPT_VAULT: typeof BIND_VAULT = {
  ...BIND_VAULT,
  name: 'acceptVault',
  action: 'acceptVault()',
  right: 'admin',
}

/** The most subjects, and the most events, in one `CHECK_ERASURE`. */
export const MAX_CHECKED = 1024

export interface PlannedErasure {
  /** The id of the caller's vault. */
  readonly vault: string
  readonly subjects: readonly string[]
  /** The events that will record the erasure. */
  readonly events: readonly { readonly entity: string; readonly scope: string }[]
}

/** Rejects if an erasure goes beyond the limits of the caller's token. It changes nothing. */
export const CHECK_ERASURE: CallDeclaration<PlannedErasure, void> = {
  name: 'checkErasure',
  action: 'erase()',
  right: 'read',
}
