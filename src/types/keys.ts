// Keys, protected stores, and the encryption of payloads.
import type { Receipt } from './appends.js'
import type { EventType, NewEvent, OneOrMore } from './events.js'
import type { OpenProgress } from './store.js'

/**
 * A secret text, or where to get it: an environment variable, a file, or a function. The function is called once per opening,
 * and may ask a key management service.
 */
export type Secret =
  | string
  | { readonly env: string }
  | { readonly file: string }
  | (() => string | PromiseLike<string>)

/**
 * - `missing`: an option with keys is needed, and was not given.
 * - `unknown`: the key ring lacks the key, or the vault lacks the subject.
 * - `unprotected`: the option `integrity` was given for a store, or a part of one, that has no MACs.
 * - `erased`: the subject of an append was erased.
 * - `vault`: the vault is not the one that the store is bound to, or is an older copy of it.
 */
export type KeyReason = 'missing' | 'unknown' | 'unprotected' | 'erased' | 'vault'

export interface IntegrityOptions {
  /** Keys from `generateKey()`, separated by white space. The first one writes, and all of them read. */
  readonly keys: Secret
  /** Accepts the events without MACs that `Store.protect()` with `history: false` has left. Default: `false`. */
  readonly legacy?: boolean | undefined
  /** The `signer` from `generateSigner()`, for `signHead()` and `proveEvent()`. */
  readonly signer?: Secret | undefined
  /** A signed head that you trust. Opening rejects with ERR_CHECKPOINT_DIVERGED unless the log extends it. */
  readonly since?: string | undefined
}

export interface ProtectOptions extends Pick<IntegrityOptions, 'keys'> {
  /** Whether the events so far get MACs too, which rewrites the whole log. Default: `true`. */
  readonly history?: boolean | undefined
  /** Stops the work, and rejects with `signal.reason`. The next call does the rest. */
  readonly signal?: AbortSignal | undefined
  /** Called every 100 ms. `share` starts from 0 for each pass over the log. */
  readonly onProgress?: ((progress: OpenProgress) => void) | undefined
}

export interface Protected {
  /** The position from which on all events have a MAC. */
  readonly from: number
}

export interface IntegrityStats extends Protected {
  /** The ids of the keys that the files need, in hex. */
  readonly keyIds: readonly string[]
}

/** A `Store`, of any event types. */
export interface VaultStore extends AsyncDisposable {
  readonly id: string
}

/** `P` is the type of the declaration, as in `EncryptionOptions<typeof personal>`. Without it there can be none. */
export interface EncryptionOptions<P = never> {
  /** The master keys, from `generateKey()` and separated by white space. The first one wraps new data keys; all unwrap. */
  readonly keys: Secret
  /** Another store, which keeps a data key for each subject. Close it after this one. */
  readonly vault: VaultStore
  /** The facts that hold personal data. Every event of such a fact is encrypted. */
  readonly personal?: P | undefined
}

/** How the payload of an event is encrypted. */
export interface Encrypt {
  /** An opaque id of the person whom the payload is about, of up to 255 bytes. It follows the rules for entities, and stays clear. */
  readonly subject: string
  /** Top-level fields of a JSON object that stay clear, and outlive an erasure. */
  readonly except?: readonly string[] | undefined
}

export interface Erased {
  /** Number of subjects whose keys this call has destroyed. */
  readonly keys: number
  /** The receipt of the option `append`. */
  readonly receipt?: Receipt
  /** Entities whose state is lost, because only a snapshot with this personal data had their expired events. Rarely present. */
  readonly lostStates?: readonly string[]
}

export interface EraseOptions<E extends EventType = EventType> {
  /** Events that record the erasure. They are appended once the subjects are erased, and only once if the call is repeated. */
  readonly append?: OneOrMore<NewEvent<E>> | undefined
}

export interface AcceptVaultOptions {
  /** Only reports the subjects without keys. Default: `false`. */
  readonly dryRun?: boolean | undefined
}

export interface AcceptedVault {
  /** The subjects with events that this vault cannot decrypt, and that it has not erased. */
  readonly subjectsWithoutKeys: readonly string[]
}
