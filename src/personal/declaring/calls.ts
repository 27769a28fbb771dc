// Declares the writer calls for a store's declaration of personal data.

import type { CallDeclaration } from '../../core/calls/writer.js'
import type { StoredInClear } from '../read/clear-data.js'
import type { ClearFields, FactField, FieldFindings } from '../read/declaration-history.js'
import type { DeclaredFact } from '../read/declarations.js'
import type { PositionRange } from './ranges.js'

export const ARGUMENT = 'options.encryption.personal'

export interface DeclareRequest extends FieldFindings {
  readonly facts: Readonly<Record<string, DeclaredFact>>
  /** The facts that are declared as clear. */
  readonly clearFacts?: readonly string[]
  readonly stored?: StoredInClear | undefined
  readonly undeclared?: readonly ClearFields[]
  /** Whether `undeclared` comes from reading the stored events. */
  readonly isSurvey?: boolean
  /** The history's `checkEpoch` when the check began that has found `clear`. */
  readonly checkEpoch?: number
  /** Makes the call wait until the appends that an earlier history has admitted can be read. */
  readonly awaitsAppends?: boolean
}

export const DECLARE_PERSONAL: CallDeclaration<DeclareRequest, void> = {
  name: 'declarePersonal',
  action: 'Declaring personal data',
  right: 'append',
  writes: 'checkpoint',
  decides: true,
}

/**
 * Records that an append is about to encrypt a field that was removed from `except`. A limited token may call this too,
 * because the call only confirms what the newest version declares.
 */
export const ENCRYPT_DROPPED: CallDeclaration<FactField, void> = {
  name: 'encryptDropped',
  action: 'Encrypting a field that was clear',
  right: 'append',
  writes: 'checkpoint',
  decides: true,
}

export const STOP_ENCRYPTING: CallDeclaration<string, void> = {
  name: 'stopEncrypting',
  action: 'stopEncrypting()',
  right: 'admin',
  lasts: 'long',
  writes: 'once',
  decides: true,
}

/** What the events of a fact must satisfy, so that an erasure makes their personal data unreadable. */
export interface Protection {
  readonly fact: string
  /** The path of the subject under whose key they are encrypted. */
  readonly subject: readonly string[]
  /** The only fields that may be in the clear. */
  readonly clear: readonly string[]
  /**
   * Whether saved states and restore points must also be free of plaintext from the fact's removed events. Earlier
   * releases looked only at the events, so the ranges that they recorded do not satisfy this.
   */
  readonly includesCopies?: boolean
}

/** The ranges of the log in which all events of a fact satisfy a `Protection`. */
export interface EncryptedRanges extends Protection {
  readonly ranges: readonly PositionRange[]
}

export const READ_ENCRYPTED_RANGES: CallDeclaration<Protection, readonly PositionRange[]> = {
  name: 'readEncryptedRanges',
  action: 'erase()',
  right: 'read',
}

export const ADD_ENCRYPTED_RANGES: CallDeclaration<EncryptedRanges, void> = {
  name: 'addEncryptedRanges',
  action: 'erase()',
  right: 'append',
  writes: 'checkpoint',
}
