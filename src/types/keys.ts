// Keys, protected stores, and the encryption of payloads.

import type { Receipt } from './appends.js'
import type { EventType, NewEvent, OneOrMore } from './events.js'
import type { OpenProgress } from './progress.js'

/**
 * A secret, or where to find it: the text itself, the name of an environment variable, the path of a file, or a
 * function. The function is called once each time the store is opened, so it can ask a key management service.
 */
export type Secret =
  | string
  | { readonly env: string }
  | { readonly file: string }
  | (() => string | PromiseLike<string>)

/**
 * The reason for an `ERR_KEY` error.
 *
 * - `'missing'`: the store or the call needs keys, a signer or `encryption`, and that option was not set.
 * - `'unknown'`: the key ring lacks the key that is needed, or the vault lacks the subject.
 * - `'unprotected'`: `integrity` was set, but the store or a part of it has no MACs.
 * - `'erased'`: the append is for a subject that has been erased.
 * - `'vault'`: the vault is not the one that the store is bound to, or is an older copy of it.
 */
export type KeyReason = 'missing' | 'unknown' | 'unprotected' | 'erased' | 'vault'

/** The keys of a protected store, whose data is authenticated by MACs so that tampering is detected. */
export interface IntegrityOptions {
  /**
   * The key ring: one or more keys from {@link generateKey}, separated by white space. New data is authenticated with
   * the first key, and existing data may use any of them.
   */
  readonly keys: Secret
  /**
   * Accepts the older events that have no MACs because the store was protected with `history: false`. Default: `false`.
   */
  readonly legacy?: boolean | undefined
  /** The `signer` from {@link generateSigner}. {@link Store.signHead} and {@link Store.proveEvent} need it. */
  readonly signer?: Secret | undefined
  /**
   * A signed head that you trust. Opening rejects with `ERR_CHECKPOINT_DIVERGED` unless the log extends it, which
   * detects a rollback.
   */
  readonly since?: string | undefined
}

/** The options of {@link Store.protect}. */
export interface ProtectOptions extends Pick<IntegrityOptions, 'keys'> {
  /**
   * Whether the existing events get MACs too, which rewrites the whole log. With `false`, they remain as *legacy*
   * events, and you must open the store with `integrity.legacy`. Default: `true`.
   */
  readonly history?: boolean | undefined
  /** Aborting it stops the work, and the call rejects with `signal.reason`. The next call does the rest. */
  readonly signal?: AbortSignal | undefined
  /** Called every 100 ms. `share` starts again from 0 for each pass over the log. */
  readonly onProgress?: ((progress: OpenProgress) => void) | undefined
}

/** The result of {@link Store.protect}. */
export interface Protected {
  /** The first position from which every event has a MAC. */
  readonly from: number
}

/** The status of a protected store. */
export interface IntegrityStats extends Protected {
  /** The ids of the keys that the store's files depend on, in hexadecimal. */
  readonly keyIds: readonly string[]
}

/** An open {@link Store} that serves as a vault. This type accepts a store with any event type. */
export interface VaultStore extends AsyncDisposable {
  /** The store's UUID. */
  readonly id: string
}

/**
 * The settings for encrypting personal data. Each person (*subject*) has a data key, which is kept in the vault and is
 * itself encrypted with a master key.
 *
 * @typeParam P The type of `personal`, as in `EncryptionOptions<typeof personal>`. Without it, `personal` is not
 *   allowed.
 */
export interface EncryptionOptions<P = never> {
  /**
   * The master keys: one or more keys from {@link generateKey}, separated by white space. The first encrypts new data
   * keys, and any of them can decrypt existing ones. Do not use the same keys for `integrity`.
   *
   * Opening rejects with `ERR_KEY` if none of them decrypts the vault's newest data key.
   */
  readonly keys: Secret
  /**
   * Another open store, which holds the data keys. Use it for nothing else, set no schemas or retention rules on it,
   * and close it after this store. Stores that share a vault also share its subjects and erasures.
   *
   * A store with `postgresJournal()` may leave it out. Its vault is then the journal `NAME/vault` in the same database.
   * Backups of that database keep erased keys until they expire, and restoring one undoes the later erasures.
   */
  readonly vault?: VaultStore | undefined
  /**
   * Declares the facts that hold personal data. Every new event with one of these facts is encrypted. The store remembers
   * the declaration, and applies it to processes that do not declare a fact themselves, until {@link Store.stopEncrypting}.
   */
  readonly personal?: P | undefined
  /**
   * Declares the facts whose payloads hold no personal data, as names or as prefixes such as `'stock.*'`. A store with
   * personal facts rejects the payload of any other fact, unless it had that fact in the clear before its declaration.
   * The store remembers the list, and applies it to all writers.
   */
  readonly clear?: readonly string[] | undefined
  /**
   * Accepts a vault that is less durable than the store, because you back it up in another way. Otherwise opening
   * rejects a vault in memory for a store on disk, and a vault without a bucket or journal for a store that has one.
   * Default: `false`.
   */
  readonly vaultIsBackedUp?: boolean | undefined
}

/** The result of {@link Store.erase}. */
export interface Erased {
  /**
   * The number of data keys that this call destroyed. 0 may mean that the subject was mistyped, or was already erased.
   */
  readonly keys: number
  /**
   * Whether the store has checked that no payload of a declared fact is left readable for these subjects: in its events,
   * its saved states, its consumers, its files, its bucket and its journal. It cannot check names, metadata, whatever you have declared as clear,
   * other nodes, or copies that you have made, such as your own snapshots of entities other than the subjects.
   */
  readonly complete: boolean
  /** Why the erasure is not complete. Resolve them, and call `erase()` again. Present only if there are any. */
  readonly reasons?: readonly ErasureReason[]
  /**
   * When to call `erase()` again. Present if the only reasons are copies that expire by themselves: the restore points of
   * a bucket, or a journal.
   */
  readonly until?: Date
  /**
   * The number of the subjects' events that still have readable personal data, for example because they are older than
   * the declaration. It is `'unknown'` if the store could not be read. Present only if the erasure may be incomplete.
   */
  readonly readable?: number | 'unknown'
  /** Up to 10,000 of those events. Redact them, and compact the store. */
  readonly readableEvents?: readonly ReadableEvent[]
  /**
   * Present if nothing is readable, but the files still have deleted, redacted or expired events that may be plaintext.
   * {@link Store.compact} removes them.
   */
  readonly needsCompaction?: true
  /**
   * Present if the token is limited, so that only the events within its limits were checked for readable data. Repeat
   * the call with an unlimited token to check the others, the files and the consumers.
   */
  readonly partlyChecked?: true
  /**
   * Present if a purge has found that the bucket of the vault or the store keeps old versions of deleted objects. They
   * have the keys or the data until your lifecycle rule removes them.
   */
  readonly bucketKeepsVersions?: true
  /** The receipt for the events in the option `append`, if you passed it. */
  readonly receipt?: Receipt
  /**
   * The entities whose state can no longer be loaded, because only a snapshot with the erased data included their
   * expired events. Retention rules normally prevent this. Present only if there are any.
   */
  readonly lostStates?: readonly string[]
}

/** A reason why an erasure is not complete. */
export interface ErasureReason {
  /**
   * - `'readable'`: events of the subjects are still readable. They are in `readableEvents` too.
   * - `'noSubject'`: plaintext events of a declared fact name no subject, so they may be anybody's.
   * - `'formerSubject'`: readable events name a subject only at the path of an earlier declaration.
   * - `'savedStates'`: unencrypted saved states include expired plaintext, or the program has saved them of a subject's entity.
   * - `'unreadableStates'`: saved states are in the format of another runtime, so they could not be judged.
   * - `'needsCompaction'`: the files of the store or the vault still have removed data.
   * - `'bucket'`: the bucket of the store or the vault may still have removed data.
   * - `'oldVersions'`: a bucket with versioning has the keys or removed plaintext in old versions of its objects.
   * - `'journal'`: the store's journal may still have removed plaintext, or the vault's journal has the keys.
   * - `'setAside'`: the folder `damaged/` or `torn/` of the store or the vault has files that may have the data.
   * - `'errorMessages'`: consumers have saved plaintext errors for events of the subjects.
   * - `'deadLetters'`: a dead letter keeps the events in `append` from a consumer.
   * - `'tables'`: the tables of a SQL projection have not followed this erasure, or an earlier deletion or erasure.
   * - `'unknownSubject'`: a subject never had a key or an event, so it may be mistyped.
   * - `'unrecorded'`: the store is read-only, so it would accept an older vault that still has the keys.
   * - `'undeclared'`: no fact is declared as personal, or a subject's entity has plaintext of a fact that is not declared at all.
   * - `'limitedToken'`: the token may not see everything that has to be checked.
   * - `'unchecked'`: a check has failed.
   */
  readonly code:
    | 'readable'
    | 'noSubject'
    | 'formerSubject'
    | 'savedStates'
    | 'unreadableStates'
    | 'needsCompaction'
    | 'bucket'
    | 'oldVersions'
    | 'journal'
    | 'setAside'
    | 'errorMessages'
    | 'deadLetters'
    | 'tables'
    | 'unknownSubject'
    | 'unrecorded'
    | 'undeclared'
    | 'limitedToken'
    | 'unchecked'
  /** What is left, and what to do about it. */
  readonly message: string
  /** The time by which restore points or a journal lose the data, provided that the store runs, and that a journal has a backup. */
  readonly until?: Date
  /** Up to 10,000 of the events concerned, for the first three codes and `'undeclared'`. Only those of `'readable'` are surely the subjects'. */
  readonly events?: readonly ReadableEvent[]
}

/** An event with personal data that {@link Store.erase} could not make unreadable. */
export interface ReadableEvent {
  /** The event's position. */
  readonly position: number
  /** Its id. */
  readonly id: string
  /** Its entity. */
  readonly entity: string
  /** Its fact. */
  readonly fact: string
  /** The fields to pass to {@link Store.redact}, or `undefined` if the whole payload has to go. */
  readonly members: readonly string[] | undefined
}

/** The options of {@link Store.erase}. */
export interface EraseOptions<E extends EventType = EventType> {
  /**
   * Events that record the erasure, so that other systems can follow it. They are appended after the subjects are
   * erased, and only once even if you repeat the call.
   */
  readonly append?: OneOrMore<NewEvent<E>> | undefined
  /**
   * Accepts subjects of which the store has never had personal data. Without it, they count as mistyped, and the erasure
   * is not complete. Default: `false`.
   */
  readonly allowUnknown?: boolean | undefined
  /**
   * Says that a lifecycle rule expires the old versions in a bucket with versioning. The store cannot see that rule, so
   * without this option, an erasure whose keys remain in such versions is not complete. Default: `false`.
   */
  readonly allowOldVersions?: boolean | undefined
}

/** The options of {@link Store.acceptVault}. */
export interface AcceptVaultOptions {
  /** Lists the subjects whose keys are missing, without binding the store to the vault. Default: `false`. */
  readonly dryRun?: boolean | undefined
}

/** The result of {@link Store.acceptVault}. */
export interface AcceptedVault {
  /**
   * The subjects for which this vault has no key, and which it does not record as erased. Their payloads throw
   * `ERR_KEY`, and an append would create a second key for them. If you have no better backup, erase them before you
   * start the service.
   */
  readonly subjectsWithoutKeys: readonly string[]
  /**
   * The subjects for which this vault has a key that does not decrypt all their events, for example because some were
   * imported from a store with another vault. Erasing such a subject also makes its other events unreadable.
   */
  readonly subjectsWithOtherKeys: readonly string[]
  /**
   * Present if this is an older copy of the store's vault. Anybody who was erased after that copy was made is readable
   * again, so erase them again. The events that `erase()` has appended say who they are.
   */
  readonly olderCopy?: true
}
