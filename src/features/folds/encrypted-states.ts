// States that were made of decrypted payloads. They are saved under the data keys of all their subjects, so that one erasure
// makes them unreadable. They have a name of their own, beside the state without plaintext, on which retention rules rely.
import { hkdfSync } from 'node:crypto'
import { KEY_BYTES } from '../../base/secrets.js'
import { joined, opened, sealed } from '../../log/codec/cipher.js'
import type { DataKey, DataKeys } from '../../log/codec/envelope.js'
import { keyOfEvent } from '../../log/read/event.js'
import type { CopiedState, StateKey } from '../../log/state/saved-states.js'
import type { RecordedEvent } from '../../types/index.js'

/** The data keys of the events in a state; undefined if it has no encrypted ones. */
export type StateKeys = Set<DataKey> | undefined

/** No state that V8 has serialised begins with it, so older versions take this one for unreadable. */
const VERSION = 1
const START_BYTES = 5

/** Adds the keys of events that a fold has got, and returns the set. */
export function withKeysOf(events: readonly RecordedEvent[], before: StateKeys): StateKeys {
  let keys = before
  for (const event of events) {
    const key = keyOfEvent(event)
    if (key?.isUsable !== true) continue
    keys ??= new Set()
    keys.add(key)
  }
  return keys
}

export function hasErased(keys: Iterable<DataKey> | undefined): boolean {
  for (const key of keys ?? []) if (key.isErased) return true
  return false
}

/** Asks the vault for the keys of a state, if their erasure might have gone unnoticed. Rejects if it fails. */
export async function refreshKeys(
  source: DataKeys | undefined,
  keys: Iterable<DataKey>,
): Promise<void> {
  if (source?.isFollowing === false) await source.fetch(Array.from(keys, ({ subject }) => subject))
}

function stateKeyOf(keys: readonly DataKey[]): Uint8Array {
  const material = joined(keys.map(({ bytes }) => bytes))
  return new Uint8Array(hkdfSync('sha256', material, '', 'tetralog saved state', KEY_BYTES))
}

/** Encrypts a copy of a state. None of its keys may be erased. */
export function encryptState(
  name: StateKey,
  { head, state }: CopiedState,
  keys: ReadonlySet<DataKey>,
): CopiedState {
  const list = [...keys]
  const subjects = Buffer.from(list.map(({ subject }) => subject).join('\0'))
  const start = Buffer.alloc(START_BYTES, VERSION)
  start.writeUInt32LE(subjects.length, 1)
  const bytes = sealed(stateKeyOf(list), `${name}${head.version}`, state)
  return { head, state: joined([start, subjects, bytes]) }
}

/** Splits an encrypted state into its subjects and its ciphertext. Returns undefined if it has an unknown format. */
export function partsOfEncrypted(
  state: Uint8Array,
): { readonly subjects: string[]; readonly ciphertext: Buffer } | undefined {
  const bytes = Buffer.from(state.buffer, state.byteOffset, state.length)
  if (bytes[0] !== VERSION) return undefined
  const end = START_BYTES + bytes.readUInt32LE(1)
  const subjects = bytes.toString('utf8', START_BYTES, end).split('\0')
  return { subjects, ciphertext: bytes.subarray(end) }
}

/** Decrypts a saved state. Returns undefined if one of its keys is erased or unknown. */
export async function decryptState(
  name: StateKey,
  { head, state }: CopiedState,
  source: DataKeys,
): Promise<(CopiedState & { readonly keys: readonly DataKey[] }) | undefined> {
  const parts = partsOfEncrypted(state)
  if (parts === undefined) return undefined
  const keys = await source.fetch(parts.subjects)
  if (!keys.every(({ isUsable }) => isUsable)) return undefined
  const plaintext = opened(stateKeyOf(keys), `${name}${head.version}`, parts.ciphertext)
  return plaintext && { head, state: plaintext, keys }
}
