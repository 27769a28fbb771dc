// Declares the writer calls for a store's declaration of personal data.
import type { FactField, FieldFindings } from '../../log/personal/read/declaration-history.js'
import type { DeclaredFact } from '../../log/personal/read/declarations.js'
import type { CallDeclaration } from '../../log/writer.js'
import type { PositionRange } from './ranges.js'

export const ARGUMENT = 'options.encryption.personal'

export interface DeclareRequest extends FieldFindings {
  readonly facts: Readonly<Record<string, DeclaredFact>>
  /** Whether the findings cover all events. Earlier releases read only the newest. */
  readonly isChecked?: boolean
}

export const DECLARE_PERSONAL: CallDeclaration<DeclareRequest, void> = {
  name: 'declarePersonal',
  action: 'Declaring personal data',
  right: 'append',
  writes: 'checkpoint',
  decides: true,
  since: 7,
}

/** A limited token may call this too, because it only confirms what the newest version declares. */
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

/** What the events of a fact must satisfy for an erasure to reach them. */
export interface Protection {
  readonly fact: string
  /** The path of the subject under whose key they are encrypted. */
  readonly subject: readonly string[]
  /** The only fields that may be in the clear. */
  readonly clear: readonly string[]
  /**
   * Whether saved states and restore points must be free of its removed plaintext too. Earlier releases looked only at the
   * events, so their ranges do not satisfy this.
   */
  readonly includesCopies?: boolean
}

/** The ranges of the log in which all events of a fact have a protection. */
export interface EncryptedRanges extends Protection {
  readonly ranges: readonly PositionRange[]
}

export const READ_ENCRYPTED_RANGES: CallDeclaration<Protection, readonly PositionRange[]> = {
  name: 'readEncryptedRanges',
  action: 'erase()',
  right: 'read',
  since: 7,
}

export const ADD_ENCRYPTED_RANGES: CallDeclaration<EncryptedRanges, void> = {
  name: 'addEncryptedRanges',
  action: 'erase()',
  right: 'append',
  writes: 'checkpoint',
  since: 7,
}
