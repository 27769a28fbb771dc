// Asserts what must be true of every state that a load, a command or a projection saves. The checks run in the process
// that computed the state, because the writer gets states over RPC, and bad input there would be no bug of its own.
import { invariant } from '../core/errors/invariant.js'
import type { DataKey } from '../personal/codec/envelope.js'
import { isEncryptedState } from './encrypted-states.js'
import { type CopiedState, encryptedKeyOf, type StateKey } from './snapshots/saved-states.js'

/** A serialised state, just before it is sent to the writer. */
interface PlannedSave {
  /** The key under which the state will be saved. */
  readonly key: StateKey
  readonly copy: CopiedState
  /** The key of the plain state of the same fold and input. */
  readonly plainKey: StateKey
  /** The data keys of the state's events, if any of them was decrypted. */
  readonly keys: Iterable<DataKey> | undefined
  /** The number of undecryptable events that were skipped. */
  readonly skipped: number
}

export function assertSavable({ key, copy, plainKey, keys, skipped }: PlannedSave): void {
  invariant(
    keys === undefined || (isEncryptedState(copy.state) && key === encryptedKeyOf(plainKey)),
    'a state with decrypted data is saved only encrypted, under the encrypted key of its fold and input',
  )
  invariant(
    keys !== undefined || key === plainKey,
    'a plain state is saved under the plain key of its fold and input',
  )
  invariant(skipped === 0, 'a state that has skipped events is never saved')
  // `OwnState.take()` sets the offset to NaN until the events that are being applied have a receipt.
  invariant(!Number.isNaN(copy.head.version), 'a state is saved only after its events are stored')
}
